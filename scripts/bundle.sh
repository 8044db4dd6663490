#!/bin/sh
# Builds the tree to install: DIRECTORY/usr, DIRECTORY/etc, install.sh and the hooks. The tar file contains this tree; the .deb,
# the .rpm and `make install` are made from it.
set -eu
[ $# -eq 2 ] || { echo "usage: $0 PROGRAM DIRECTORY" >&2; exit 2; }
program=$(realpath "$1") bundle=$(realpath -m "$2")
cd "$(dirname "$0")/.."
umask 022
target=${CARGO_TARGET_DIR:-target}

# Prints the path of another executable: beside a program that cargo built, or where an unpacked package has it.
find_executable() { # NAME DIRECTORY-BELOW-USR
    for path in "${program%/*}/$1" "${program%/*}/../$2/$1"; do
        if [ -e "$path" ]; then echo "$path"; return; fi
    done
    echo "bundle: $1 is not beside $program; build it: cargo build --bin $1" >&2
    return 1
}
daemon=$(find_executable systoled sbin)
drivers=$(find_executable systole-replica lib/systole)
rehearse=$(find_executable systole-rehearse lib/systole)

put() { install -D -m "${3:-644}" "$1" "$bundle/$2"; } # SOURCE PATH [MODE]
link() { mkdir -p "$bundle/${2%/*}" && ln -s "$1" "$bundle/$2"; } # TO PATH

for script in packaging/install.sh packaging/hooks/*; do put "$script" "${script#packaging/}" 755; done

put "$daemon" usr/sbin/systoled 755
# This executable chooses its behaviour by the name that it is called by.
put "$program" usr/bin/systole 755
# Install Heartbeat's tools at their Debian paths, for existing scripts. Leave out its daemon in /usr/libexec/heartbeat: the init
# script of a removed Heartbeat package would start it in addition to the unit.
link ../bin/systole usr/sbin/heartbeat
for name in cl_status cl_respawn; do link systole "usr/bin/$name"; done
for name in hb_standby hb_takeover hb_addnode hb_delnode hb_setweight hb_setsite; do
    link ../../bin/systole "usr/share/heartbeat/$name"
done

# Existing DRBD configurations name the handler at either path.
for directory in lib libexec; do link ../../bin/systole "usr/$directory/heartbeat/drbd-peer-outdater"; done
put "$rehearse" usr/lib/systole/systole-rehearse 755
put "$drivers" usr/lib/systole/systole-replica 755
for script in packaging/resource.d/*; do put "$script" "usr/lib/systole/${script#packaging/}" 755; done

for unit in packaging/*.service; do put "$unit" "usr/lib/systemd/system/${unit##*/}"; done
put packaging/logind.conf usr/lib/systemd/logind.conf.d/zz-systole.conf
put packaging/systoled.openrc etc/init.d/systoled 755
put packaging/needrestart.conf etc/needrestart/conf.d/systole.conf
put packaging/firewall/ufw etc/ufw/applications.d/systole
put packaging/firewall/systole.xml usr/lib/firewalld/services/systole.xml

docs=usr/share/doc/systole
for file in packaging/monitoring/*; do put "$file" "$docs/${file#packaging/}"; done
scripts/pages.sh "$bundle/$docs" README.md

# Man pages and completions come from `cargo xtask manual`, and are optional.
[ -e "$target/man/systole.1" ] || exit 0
for page in "$target"/man/*.[158]; do put "$page" "usr/share/man/man${page##*.}/${page##*/}"; done
gzip -9nr "$bundle/usr/share/man"
for name in cl_status cl_respawn; do link systole.1.gz "usr/share/man/man1/$name.1.gz"; done
link systoled.8.gz usr/share/man/man8/heartbeat.8.gz
install -D -m 644 -t "$bundle/usr/share/bash-completion/completions" "$target"/completions/bash/*
install -D -m 644 -t "$bundle/usr/share/zsh/site-functions" "$target"/completions/zsh/*
install -D -m 644 -t "$bundle/usr/share/fish/vendor_completions.d" "$target"/completions/fish/*
