#!/bin/sh
# Installs or upgrades Systole from the files beside this script. `install.sh uninstall` removes it. BusyBox is enough.
# Variables: PREFIX (/usr/local), UNITDIR (PREFIX/lib/systemd/system), DESTDIR (a tree that is being made: nothing of this
# machine is touched).
set -eu
umask 022
refuse() { echo "install: $*" >&2; exit 1; }
case "$*" in '' | install | uninstall) ;; *) echo "usage: [PREFIX=/usr/local] $0 [uninstall]" >&2; exit 2 ;; esac
case ${DESTDIR:=} in '' | /*) ;; *) DESTDIR=$PWD/$DESTDIR ;; esac
PREFIX=${PREFIX:-/usr/local}
# It is written into units and scripts.
case $PREFIX in [!/]* | *[!A-Za-z0-9/._+-]*) refuse "PREFIX must be an absolute path of letters, digits and ._+-, not $PREFIX" ;; esac
PREFIX=${PREFIX%/}
UNITDIR=${UNITDIR:-$PREFIX/lib/systemd/system}
if [ -z "$DESTDIR" ] && [ "$(id -u)" -ne 0 ]; then
    command -v sudo >/dev/null || refuse "run this as root"
    echo "install: this needs root; sudo is used" >&2
    exec sudo PREFIX="$PREFIX/" UNITDIR="$UNITDIR" sh "$0" "$@"
fi
cd "$(dirname "$0")"
# What was installed, with a slash behind each directory that was made for it. Any version can uninstall by this list.
list=$DESTDIR$PREFIX/share/systole/installed

hook() { [ -n "$DESTDIR" ] || sh "$@"; }
take_away() { # reads paths; those in a directory sort before it
    LC_ALL=C sort -r | while read -r path; do
        case $path in
        */) rmdir "$DESTDIR$path" 2>/dev/null || true ;;
        *) rm -f "$DESTDIR$path" ;;
        esac
    done
}

if [ "$*" = uninstall ]; then
    [ -e "$list" ] || refuse "nothing is installed below $DESTDIR$PREFIX"
    hook hooks/prerm remove
    { cat "$list"; echo "$PREFIX/share/systole/installed"; echo "$PREFIX/share/systole/"; } | take_away
    hook hooks/postrm remove
    echo "install: removed; the configuration in /etc/ha.d and the state in /var/lib/heartbeat stay"
    exit
fi

# Prints where a file goes, or nothing if this machine has no use for it.
place() {
    case $1 in
    etc/init.d/*) if command -v openrc-run >/dev/null; then echo "/$1"; fi ;;
    etc/*) echo "/$1" ;;
    usr/lib/systemd/system/*) echo "$UNITDIR/${1##*/}" ;;
    # firewalld looks in these two places only.
    usr/lib/firewalld/*) if [ "$PREFIX" = /usr ]; then echo "/$1"; else echo "/etc/${1#usr/lib/}"; fi ;;
    *) echo "$PREFIX/${1#usr/}" ;;
    esac
}
make_above() { # PATH
    [ -d "$DESTDIR${1%/*}/" ] || { make_above "${1%/*}"; mkdir "$DESTDIR${1%/*}"; echo "${1%/*}/" >>"$list"; }
}

[ -e usr/bin/systole ] || refuse "there is no program beside this script; in the source tree, use: make install"
mkdir -p "${list%/*}"
new=$DESTDIR$PREFIX/share/systole/systole
trap 'rm -f "$new"' EXIT
trap 'exit 1' HUP INT TERM
# It is tried at its destination, because /tmp may forbid programs.
cp usr/bin/systole "$new"
[ -n "$DESTDIR" ] || "$new" --version 2>/dev/null || refuse "this program does not run here: take the archive for $(uname -m)"
rm "$new"

# A first installation that failed half-way is still the first when it is repeated, and enables the node.
unfinished=$PREFIX/share/systole/unfinished
[ -s "$list" ] || echo "$unfinished" >"$list"
if grep -qxF "$unfinished" "$list"; then before=; else before=yes; fi
paths=
for file in $(find usr etc ! -type d); do
    path=$(place "$file")
    [ -n "$path" ] || continue
    make_above "$path"
    paths="$paths$path
"
    # Noted first, so that an installation that fails half-way can be uninstalled.
    echo "$path" >>"$list"
    # A running program is never written into: the new one takes its name.
    new=$DESTDIR$path.new
    cp -P "$file" "$new"
    [ -L "$new" ] || chmod u=rwX,go=rX "$new"
    case $file in
    *.service | etc/init.d/*) sed -E -i "s#/usr(/s?bin/systole|/share/doc)#$PREFIX\1#" "$new" ;;
    esac
    mv -f "$new" "$DESTDIR$path"
done
# What only the version before had.
grep -v '/$' "$list" | grep -vxF "${paths%?}" | take_away
hook hooks/postinst configure ${before:+upgrade}
directories=$(grep '/$' "$list" || true)
echo "$paths$directories" | grep . >"$list"

[ -z "$DESTDIR" ] || exit 0
if [ -n "$before" ]; then
    echo "install: upgraded; a running node changes to the new program, and moves nothing, with: systole restart"
else
    if command -v openrc-run >/dev/null; then start='rc-service systoled start'; else start='systemctl start systoled'; fi
    echo "install: write the three files into /etc/ha.d, let \`systole check\` read them, then: $start"
fi
