//! Routes by DNS at the stand-in for Cloudflare.

use super::dns::wait_for_page;
use super::name_server::{PRIMARY_PORT, Primary, dig, start_name_servers, use_resolver};
use super::stand_in::{ApiFault, READ_ONLY_TOKEN, StandIn, TOKEN};
use super::*;
use crate::pair::write;
use serde_json::json;

fn pair_at_cloudflare(names: &str) -> (TestPair, TestNode, StandIn) {
    let (mut pair, third) = routed_pair("cloudflare", "");
    let group = example("haresources", "route=cloudflare").replace("www.example.com", names);
    let url = StandIn::url("/client/v4");
    pair.write("haresources", &format!("{group} api={url}\n"), 0o644);
    pair.write("cloudflare.token", TOKEN, 0o600);
    for member in [&pair.alpha, &pair.beta, &third] {
        use_resolver(&member.node);
    }
    shorten_timers(&mut pair);
    pair.set_timer("route-secondaries", Duration::from_secs(1));
    let provider = StandIn::open(&pair);
    (pair, third, provider)
}

#[test]
fn name_follows_the_group_at_cloudflare() {
    if !std::path::Path::new("/usr/lib/python3/dist-packages/CloudFlare").exists() {
        systole_lab::skip(format_args!("python3-cloudflare is not installed"));
    }
    let url = StandIn::url("/client/v4");
    let (mut pair, third, provider) = pair_at_cloudflare("www.example.com");
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");
    start(&mut pair);
    let address = || dig(&third.node, PRIMARY_PORT, "www.example.com");
    pair.wait("alpha's claim", |_| Ok(address() == NODE_ADDRESSES[0]));

    // The provider's own client misdirects the record.
    let script = format!(
        "import CloudFlare; api = CloudFlare.CloudFlare(token='{TOKEN}', base_url='{url}'); zone = api.zones.get()[0]['id']; \
         print(api.zones.dns_records.patch(zone, 'r1', data={{'name': 'www.example.com', 'type': 'A', 'ttl': 60, 'content': '192.0.2.9'}})['comment'])"
    );
    assert_eq!(
        sh_in_network(pair.client.pid(), &format!("python3 -c \"{script}\"")),
        "shop"
    );
    pair.wait("the repair", |_| Ok(address() == NODE_ADDRESSES[0]));
    wait_for_page(&pair, &third, "-4", "alpha");

    write(&pair.beta.node, "cloudflare.token", READ_ONLY_TOKEN, 0o600);
    assert_refused(&pair.alpha, "the token is read-only");
    pair.write("cloudflare.token", TOKEN, 0o600);
    wait_until_fine(&pair);

    switch_over(&pair, &pair.alpha);
    assert_eq!(address(), NODE_ADDRESSES[1]);
    assert!(
        third
            .sh("curl -sS http://www.example.com/")
            .contains("beta")
    );

    provider.state().fault = Some(ApiFault::RefusesLists);
    pair.beta.stop();
    pair.wait("a claim without a read", |_| {
        Ok(address() == NODE_ADDRESSES[0])
    });
}

#[test]
fn name_in_punycode_follows_although_another_has_no_zone() {
    const NAME: &str = "www.xn--bcher-kva.example";
    let (mut pair, _third, provider) = pair_at_cloudflare(&format!("a.gone.example,{NAME}"));
    {
        let zone = &mut provider.state().zone;
        zone.names = ("xn--bcher-kva.example", "bücher.example");
        zone.records[1]["name"] = NAME.into();
        zone.is_published = false;
    }
    let is_at = |node: usize| provider.state().zone.records[1]["content"] == NODE_ADDRESSES[node];
    pair.alpha.start();
    pair.beta.start();
    wait_for_quorum_rule(&pair, "majority");
    pair.wait("alpha's claim", |_| Ok(is_at(0)));
    wait_for_status(&pair, 1, "no access to that zone");

    pair.alpha.power_cut();
    pair.wait("beta's claim", |_| Ok(is_at(1)));
}

#[test]
fn zone_that_clients_do_not_use_is_reported() {
    let (mut pair, third, provider) = pair_at_cloudflare("www.example.com");
    pair.set_timer("route-test-update", Duration::from_millis(100));
    let _servers = start_name_servers(&third.node, Primary::Bind, "www");

    // The API shows no fault, as when the domain has just got other name servers.
    provider.state().zone.is_published = false;
    pair.alpha.start();
    pair.beta.start();
    wait_for_quorum_rule(&pair, "majority");
    wait_for_text(&pair, &pair.alpha, "resolver lacks the last update");
    wait_for_text(&pair, &pair.alpha, "the earlier TTL lasts");

    provider.state().zone.status = "pending";
    assert_refused(&pair.alpha, "the zone of www.example.com is pending");
    provider.state().zone.status = "active";

    let delegation = json!({"id": "r9", "name": "www.example.com", "type": "NS", "content": "ns.example.net", "ttl": 1});
    provider.state().zone.records.push(delegation);
    wait_for_text(&pair, &pair.beta, "NS records delegate www.example.com");

    provider.state().zone.rejects_changes = true;
    wait_for_status(&pair, 1, "DNS Validation Error: DNS name is invalid");
}
