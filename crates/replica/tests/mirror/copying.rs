//! What sites and their administrators do to files.

use crate::machines::running;

#[test]
fn every_kind_of_change_arrives_over_one_login() {
    let (_permit, alpha, beta) = running("");
    let logins = alpha.sh("grep -c Accepted /tmp/sshd.log");
    for change in [
        r#"mkdir -p a/b/c empty; mkfifo pipe; seq 200000 >big; echo 1 >a/b/c/f; echo 1 >same
           for n in '#x' ';x' '-e' ' s ' '*' '[a]' 'b\c' '..x' $'n\nl' $'\xff' $(printf %0255d 1); do echo "$n." >"./$n"; done
           ln -s /etc/passwd out; ln -s nowhere dangling; mkdir -m 1733 sessions"#,
        "mv a z; echo 2 >z/b/c/g; sed -i 5d big; chown -hR www-data: .; chmod 2750 z; chmod 600 ./-e",
        "echo 3 >z/b/c/h; touch -r same /tmp/t; echo 2 >same; touch -r /tmp/t same; echo 2 >$(printf %0255d 1)",
        "rm -r z out big; ln -s /etc z; mkdir out big; echo 1 >out/passwd; rmdir empty; echo 1 >empty; rm 0*",
        "rm z; mkdir z; echo 1 >z/hosts; rm -r out",
        "cd /etc/letsencrypt; mkdir -m 700 archive live; echo 1 >archive/1.pem; ln -s ../archive/1.pem live/cert.pem",
        "cd /etc/letsencrypt; echo 2 >archive/2.pem; ln -s ../archive/2.pem live/new; mv -T live/new live/cert.pem",
        "mkdir /tmp/release; echo 1 >/tmp/release/-new; cp -a html /tmp/release; rsync -a --delete /tmp/release/ .; m status",
        "cp -a /tmp/release ../next; echo 2 >../next/more; mv /var/www /var/old; mv /var/next /var/www",
        "echo 3 >html/after",
    ] {
        alpha.sh(&format!("cd /var/www; {change}"));
        beta.matches(&alpha);
    }
    beta.is_fine();
    beta.sh("grep localhost /etc/hosts; grep root /etc/passwd; grep 3 $B/replaced-*/var/www/z/b/c/h");
    alpha.sh("test -s /var/www/.systole-mirror");
    assert_eq!(alpha.sh("grep -c Accepted /tmp/sshd.log"), logins);
}
