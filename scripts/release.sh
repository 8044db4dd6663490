#!/bin/sh
# `make release`: builds the programs for three architectures and writes all their packages into target/dist. KEY names the GnuPG key that signs.
set -eu
cd "$(dirname "$0")/.."
target=${CARGO_TARGET_DIR:-target}
version=$(scripts/version.sh)
export SYSTOLE_VERSION="$version"

# Check the version and the key before the long build.
if dpkg --compare-versions "$version" le 0.1.0; then
    echo "release: $version would not replace the 0.1.0+DATE that is installed on machines; choose a higher tag" >&2
    exit 1
fi
if [ -n "${KEY:-}" ] && ! gpg --list-secret-keys -- "$KEY" >/dev/null; then
    echo "release: GnuPG has no secret key $KEY; to make one: gpg --quick-generate-key '$KEY' rsa4096 sign never" >&2
    exit 1
fi

program() { echo "$target/static/$1/release/systole"; }
# Link-time optimisation takes minutes for each program, and makes the daemon, which locks its code in memory, much smaller.
CARGO_PROFILE_RELEASE_LTO=fat scripts/static.sh amd64,arm64,armhf build --release --package systole --package systoled --package systole-replica
scripts/licences.sh
scripts/rust.sh xtask manual "$(program "$(dpkg --print-architecture)")"

# A failed build must leave the previous release intact.
new=$target/dist.new
rm -rf "$new"
scripts/pack.sh "$(program amd64)" "$version" amd64 "$new" deb rpm tar
scripts/pack.sh "$(program arm64)" "$version" arm64 "$new" deb rpm tar
scripts/pack.sh "$(program armhf)" "$version" armhf "$new" deb tar
scripts/repository.sh "$new"
rm -rf "$target/dist"
mv "$new" "$target/dist"

stat -c '%9s %n' "$target"/static/*/release/systole "$target"/static/*/release/systoled "$target"/dist/systole[-_]*
echo "release: $version is in $target/dist"
[ -n "${KEY:-}" ] || echo "release: the packages are unsigned, so apt and dnf reject the repository; to sign them: make release KEY=you@example.org"
