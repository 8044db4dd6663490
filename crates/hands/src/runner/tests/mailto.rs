//! Tests of `MailTo`, with a mock sendmail and a mock SMTP server.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
use crate::runner::ExecutorOptions;
use crate::runner::testing::ExecutorFixture;
use std::io::{BufRead, BufReader, Write};
use systole_config::{Resource, ResourceKind};
use systole_drivers::services::kinds::mailto::{Mailer, NOTIFICATIONS_MAX};
use systole_drivers::testing::{
    ScriptedAgents, configuration, in_private_network, ip, resource, until, write_script,
};
use systole_types::{GroupCondition, JobKind, JobOutcome};

fn mail(word: &str) -> Resource {
    resource(word, ResourceKind::MailTo)
}

fn mailer_options(sendmail: &str, port: u16) -> ExecutorOptions {
    let mailer = Mailer {
        sendmail: sendmail.into(),
        smtp: ("127.0.0.1".to_owned(), port),
    };
    ExecutorOptions {
        mailer,
        ..ExecutorOptions::default()
    }
}

fn tasks() -> usize {
    tokio::runtime::Handle::current()
        .metrics()
        .num_alive_tasks()
}

/// Counts the tasks of a new executor, once those that have nothing to watch have ended.
async fn idle_tasks() -> usize {
    tokio::task::yield_now().await;
    tasks()
}

/// Waits until the tasks that send mails have ended. `idle` is the number of tasks before the first
/// job. The group must be stopped.
async fn until_all_are_sent(idle: usize) {
    until("no mail is being sent", || tasks() <= idle).await;
}

#[test]
fn a_missing_mailer_is_one_warning_and_never_a_failed_group() {
    in_private_network(|| async {
        ip("link set lo up");
        let agents = ScriptedAgents::new();
        let group = vec![agents.agent("a", ""), mail("MailTo::root")];
        let mut fixture =
            ExecutorFixture::new(vec![group], &mailer_options("/nonexistent/sendmail", 25));
        let idle = idle_tasks().await;
        for _ in 0..2 {
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            assert_eq!(
                fixture.work(0, JobKind::Inspect).await,
                JobOutcome::Found(GroupCondition::Running)
            );
            fixture
                .note("MailTo::root: notification not sent: there is no mailer")
                .await;
            assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        }
        until_all_are_sent(idle).await;
        assert_eq!(
            fixture.work(0, JobKind::Inspect).await,
            JobOutcome::Found(GroupCondition::Stopped)
        );
        assert_eq!(
            fixture
                .notes
                .iter()
                .filter(|note| note.contains("no mailer"))
                .count(),
            1
        );
    });
}

#[test]
fn sendmail_gets_one_notification_per_change() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let sendmail = agents.path("sendmail");
        let dir = agents.dir.path().display();
        write_script(
            &sendmail,
            &format!(
                "#!/bin/sh\nn=$(mktemp {dir}/mail.XXXXXX)\n{{ echo \"$@\"; cat; }} > $n; mv $n $n.eml\n"
            ),
        );
        let mails = || {
            let all = std::fs::read_dir(agents.dir.path())
                .unwrap()
                .flatten()
                .map(|entry| entry.path());
            all.filter(|path| path.extension().is_some_and(|e| e == "eml"))
                .collect::<Vec<_>>()
        };
        let group = vec![
            agents.agent("a", ""),
            mail("MailTo::root,ops@example.org::Web site"),
        ];
        let mut fixture = ExecutorFixture::new(
            vec![group],
            &mailer_options(&sendmail.display().to_string(), 25),
        );
        let idle = idle_tasks().await;
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        until("the first mail", || !mails().is_empty()).await;
        let text = std::fs::read_to_string(&mails()[0]).unwrap();
        assert!(text.starts_with("-i -- root ops@example.org\n"), "{text}");
        assert!(
            text.contains("Subject: Web site: started on alpha\n"),
            "{text}"
        );
        assert!(
            text.contains("From: \"Systole on alpha\" <root@alpha>\n") && !text.contains('\r'),
            "{text}"
        );
        assert!(
            text.ends_with("The resource group a was started on alpha.\n"),
            "{text}"
        );
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        until("the second mail", || mails().len() > 1).await;
        until_all_are_sent(idle).await;
        assert_eq!(mails().len(), 2);
    });
}

#[test]
fn a_mail_names_the_group_as_its_owner_does_and_a_refusal_has_the_words_of_the_mailer() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let sendmail = agents.path("sendmail");
        write_script(
            &sendmail,
            "#!/bin/sh\necho \"not taken: $(grep ^Subject)\" >&2\nexit 65\n",
        );
        let mut configuration = configuration(vec![vec![mail("MailTo::root")]]);
        configuration.groups[0].name = Some("shop".to_owned());
        let mut fixture = ExecutorFixture::of(
            &configuration,
            &mailer_options(&sendmail.display().to_string(), 25),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        fixture.note("failed with exit code 65: not taken: Subject: Resource group shop: started on alpha").await;
    });
}

#[test]
fn a_group_that_is_tried_for_ever_fills_no_mailbox() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let sendmail = agents.path("sendmail");
        let sent = agents.path("sent");
        write_script(
            &sendmail,
            &format!("#!/bin/sh\ncat > /dev/null\necho >> {}\n", sent.display()),
        );
        let group = vec![agents.agent("a", ""), mail("MailTo::root")];
        let mut fixture = ExecutorFixture::new(
            vec![group],
            &mailer_options(&sendmail.display().to_string(), 25),
        );
        let idle = idle_tasks().await;
        for _ in 0..NOTIFICATIONS_MAX {
            assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
            assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        }
        fixture
            .note("reached the limit of 12 notifications in 10 min")
            .await;
        until_all_are_sent(idle).await;
        assert_eq!(
            std::fs::read_to_string(&sent).unwrap().len(),
            NOTIFICATIONS_MAX
        );
    });
}

#[test]
fn a_hanging_mailer_delays_nothing() {
    in_private_network(|| async {
        let agents = ScriptedAgents::new();
        let sendmail = agents.path("sendmail");
        let pid = agents.path("pid");
        write_script(
            &sendmail,
            &format!("#!/bin/sh\necho $$ > {}\nexec sleep 1000\n", pid.display()),
        );
        let group = vec![agents.agent("a", ""), mail("MailTo::root")];
        let mut fixture = ExecutorFixture::new(
            vec![group],
            &mailer_options(&sendmail.display().to_string(), 25),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        until("it hangs", || {
            std::fs::read_to_string(&pid).is_ok_and(|text| !text.is_empty())
        })
        .await;
        let mailer = std::fs::read_to_string(&pid)
            .unwrap()
            .trim()
            .parse()
            .unwrap();
        assert_eq!(fixture.work(0, JobKind::Stop).await, JobOutcome::Done);
        assert!(
            systole_host::machine::processes::ProcessStat::of(mailer).is_some(),
            "a job waited until the mailer was killed"
        );
    });
}

#[test]
fn without_sendmail_smtp_is_spoken() {
    in_private_network(|| async {
        ip("link set lo up");
        let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = server.local_addr().unwrap().port();
        let serving = std::thread::spawn(move || serve_one(&server));
        let mut fixture = ExecutorFixture::new(
            vec![vec![mail("MailTo::root::Pair")]],
            &mailer_options("/nonexistent/sendmail", port),
        );
        assert_eq!(fixture.work(0, JobKind::Start).await, JobOutcome::Done);
        until("the mail has arrived", || serving.is_finished()).await;
        let heard = serving.join().unwrap();
        assert!(
            heard.contains(&"RCPT TO:<root@localhost>".to_owned()),
            "{heard:?}"
        );
        assert!(
            heard.contains(&"Subject: Pair: started on alpha".to_owned()),
            "{heard:?}"
        );
    });
}

/// Accepts one mail over SMTP, and returns every line received.
fn serve_one(server: &std::net::TcpListener) -> Vec<String> {
    let (stream, _) = server.accept().unwrap();
    let mut writer = stream.try_clone().unwrap();
    let mut heard = Vec::new();
    writer.write_all(b"220 here\r\n").unwrap();
    let mut in_body = false;
    for line in BufReader::new(stream).lines() {
        let line = line.unwrap();
        let answer = match line.as_str() {
            "." => {
                in_body = false;
                "250 taken\r\n"
            }
            "DATA" => {
                in_body = true;
                "354 go on\r\n"
            }
            "QUIT" => break,
            _ if in_body => "",
            _ => "250 ok\r\n",
        };
        writer.write_all(answer.as_bytes()).unwrap();
        heard.push(line);
    }
    heard
}
