#!/bin/sh
# Installs or upgrades Systole from the files beside this script. `install.sh uninstall` removes it. BusyBox is enough.
# Variables: PREFIX (/usr/local), UNITDIR (PREFIX/lib/systemd/system), DESTDIR (a staging directory; the system is not changed).
set -eu
umask 022
refuse() { echo "install: $*" >&2; exit 1; }
case "$*" in '' | install | uninstall) ;; *) echo "usage: [PREFIX=/usr/local] $0 [uninstall]" >&2; exit 2 ;; esac
case ${DESTDIR:=} in '' | /*) ;; *) DESTDIR=$PWD/$DESTDIR ;; esac
PREFIX=${PREFIX:-/usr/local}
# PREFIX is written unquoted into units and scripts.
case $PREFIX in [!/]* | *[!A-Za-z0-9/._+-]*) refuse "PREFIX must be an absolute path of letters, digits and ._+-, not $PREFIX" ;; esac
PREFIX=${PREFIX%/}
UNITDIR=${UNITDIR:-$PREFIX/lib/systemd/system}
if [ -z "$DESTDIR" ] && [ "$(id -u)" -ne 0 ]; then
    command -v sudo >/dev/null || refuse "run this as root"
    echo "install: root is required; using sudo" >&2
    exec sudo PREFIX="$PREFIX/" UNITDIR="$UNITDIR" sh "$0" "$@"
fi
cd "$(dirname "$0")"
# The list of installed paths, by which any version can uninstall. Directories that were created end with a slash.
list=$DESTDIR$PREFIX/share/systole/installed

hook() { [ -n "$DESTDIR" ] || SYSTOLE_PREFIX=$PREFIX sh "$@"; }
remove_paths() { # reads paths; those in a directory sort before it
    LC_ALL=C sort -r | while read -r path; do
        case $path in
        */) rmdir "$DESTDIR$path" 2>/dev/null || true ;;
        *) rm -f "$DESTDIR$path" ;;
        esac
    done
}

if [ "$*" = uninstall ]; then
    [ -e "$list" ] || refuse "Systole is not installed in $DESTDIR$PREFIX"
    hook hooks/prerm remove
    { cat "$list"; echo "$PREFIX/share/systole/installed"; echo "$PREFIX/share/systole/"; } | remove_paths
    hook hooks/postrm remove
    echo "install: Systole is removed; the configuration in /etc/ha.d and the state in /var/lib/heartbeat were kept"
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
make_parents() { # PATH
    [ -d "$DESTDIR${1%/*}/" ] || { make_parents "${1%/*}"; mkdir "$DESTDIR${1%/*}"; echo "${1%/*}/" >>"$list"; }
}

[ -e usr/bin/systole ] || refuse "cannot find usr/bin/systole beside this script; in the source tree, use: make install"
mkdir -p "${list%/*}"
new=$DESTDIR$PREFIX/share/systole/systole
trap 'rm -f "$new"' EXIT
trap 'exit 1' HUP INT TERM
# Test the program at its destination, because /tmp may be mounted noexec.
cp usr/bin/systole "$new"
[ -n "$DESTDIR" ] || "$new" --version 2>/dev/null || refuse "the program cannot run on this machine; use the archive for $(uname -m)"
rm "$new"

# A first installation that failed half-way is still the first when it is repeated, and enables the node.
unfinished=$PREFIX/share/systole/unfinished
[ -s "$list" ] || echo "$unfinished" >"$list"
if grep -qxF "$unfinished" "$list"; then before=; else before=yes; fi
paths=
# shellcheck disable=SC2044 # the bundle's file names have no spaces
for file in $(find usr etc ! -type d); do
    path=$(place "$file")
    [ -n "$path" ] || continue
    make_parents "$path"
    paths="$paths$path
"
    # Record the path first, so that an installation that fails half-way can be uninstalled.
    echo "$path" >>"$list"
    # Replace files by renaming, because a running program must not be overwritten.
    new=$DESTDIR$path.new
    cp -P "$file" "$new"
    [ -L "$new" ] || chmod u=rwX,go=rX "$new"
    case $file in
    *.service | etc/init.d/*) sed -E -i "s#/usr(/s?bin/systole|/share/doc)#$PREFIX\1#" "$new" ;;
    esac
    mv -f "$new" "$DESTDIR$path"
done
# Remove the files that only the previous version had.
grep -v '/$' "$list" | grep -vxF "${paths%?}" | remove_paths
hook hooks/postinst configure ${before:+upgrade}
directories=$(grep '/$' "$list" || true)
echo "$paths$directories" | grep . >"$list"

[ -z "$DESTDIR" ] || exit 0
if [ -n "$before" ]; then
    echo "install: Systole is upgraded; to load the new version without moving any service, run: systole restart"
fi
