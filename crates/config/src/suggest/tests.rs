//! Tests for spelling suggestions.
use super::*;

#[test]
fn near_words_are_found() {
    let words = ["keepalive", "deadtime", "node", "bcast", "eth0", "eth1"];
    for (typed, meant) in [
        ("keepalvie", Some("keepalive")),
        ("KeepAlive", Some("keepalive")),
        ("dedtime", Some("deadtime")),
        ("nod", Some("node")),
        ("eht0", Some("eth0")),
        ("eth9", Some("eth0")),
        ("demarrer", None),
        ("", None),
        ("x", None),
    ] {
        assert_eq!(nearest(typed, words), meant, "{typed}");
    }
}

#[test]
fn distance_counts_edits() {
    for (left, right, edits) in
        [("", "", 0), ("a", "", 1), ("abc", "abd", 1), ("abc", "acb", 1), ("kitten", "sitting", 3)]
    {
        assert_eq!(distance(left, right), edits, "{left} {right}");
    }
}

#[test]
fn names_of_a_series_are_never_taken_for_each_other() {
    let words = ["web1", "dracofeu", "node-a.site", "mysql", "postfix", "alpha", "beta"];
    for (typed, sure) in [
        ("darcofeu", Some("dracofeu")),
        ("alpah", Some("alpha")),
        ("psotfix", Some("postfix")),
        ("Postfix", Some("postfix")),
        ("web2", None),
        ("web", None),
        ("mysql1", None),
        ("node-b.site", None),
        ("mysqx", None),
        ("mysqla", None),
        ("mysqll", Some("mysql")),
        ("postfi", Some("postfix")),
        ("bet", None),
        ("ooooo", None),
    ] {
        assert_eq!(unambiguous_match(typed, words), sure, "{typed}");
    }
    assert_eq!(unambiguous_match("vlpha", ["alpha", "ulpha"]), None, "both are as near");
}

#[test]
fn a_name_without_its_version_is_known() {
    let units = ["php8.2-fpm", "php8.2-fpm", "tomcat9", "tomcat10", "cron"];
    for (typed, found) in
        [("php-fpm", &["php8.2-fpm"][..]), ("Tomcat", &["tomcat10", "tomcat9"]), ("php7.4-fpm", &[]), ("ron", &[])]
    {
        assert_eq!(versions(typed, units), found, "{typed}");
    }
}
