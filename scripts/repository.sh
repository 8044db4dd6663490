#!/bin/sh
# Makes a directory of packages a source for apt, dnf and zypper, and writes their checksums. With KEY, GnuPG signs all of it.
# No file contains a URL, so any web server can serve the directory at any path.
set -eu
[ $# -eq 1 ] || { echo "usage: [KEY=you@example.org] $0 DIRECTORY" >&2; exit 2; }
cd "$1"
umask 022
rm -rf Packages Release InRelease repodata SHA256SUMS SHA256SUMS.asc systole.asc

if [ -n "${KEY:-}" ]; then
    # Tell GnuPG on which terminal to ask for the passphrase.
    if [ -t 0 ]; then GPG_TTY=$(tty) && export GPG_TTY; fi
    # A name can match several keys, and only the one that signs may be published as trusted.
    key=$(gpg --with-colons --list-secret-keys -- "$KEY" | awk -F : '$1 == "sec" { signs = $12 ~ /S/ } $1 == "fpr" && signs { print $10; signs = 0 }')
    [ "$(echo "$key" | wc -w)" -eq 1 ] || { echo "repository: KEY=$KEY must name exactly one key that can sign; see: gpg -K" >&2; exit 1; }
    # Sign the RPMs before indexing them, because signing changes the files.
    rpmsign --resign --define "__gpg $(command -v gpg)" --define "_gpg_name $key" --digest-algo sha256 ./*.rpm >/dev/null
fi

sha256sum systole[-_]* >SHA256SUMS
createrepo_c --quiet --no-database --general-compress-type gz .
apt-ftparchive packages . | sed 's|^Filename: \./|Filename: |' >Packages
release=$(apt-ftparchive -o APT::FTPArchive::Release::Origin=Systole -o APT::FTPArchive::Release::Label=Systole release .)
echo "$release" >Release

[ -n "${KEY:-}" ] || exit 0
sign() { gpg --local-user "$key" --digest-algo SHA256 --armor "$@"; }
sign --clearsign --output InRelease Release
sign --detach-sign repodata/repomd.xml
sign --detach-sign SHA256SUMS
gpg --armor --export-options export-minimal --export "$key" >systole.asc
