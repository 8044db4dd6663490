# shellcheck shell=sh
# Sourced. Downloads Debian packages and unpacks them into a directory, without installing them. Needs no root.

# Prints the address of the Debian mirror that this machine uses; MIRROR names another.
mirror() {
    # shellcheck disable=SC2016 # apt's own variables
    echo "${MIRROR:-$(apt-get indextargets --no-release-info --format '$(REPO_URI)' 'Component: main' \
        "Release: $(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" | head -n 1)}" | grep . ||
        { echo "apt: this machine's sources name no Debian mirror; set MIRROR to the address of one" >&2; return 1; }
}

# Empties DIRECTORY and fetches package lists into it: those of this machine's sources, or of SUITE for ARCHITECTURE.
# The machine's own lists may be old, or locked by another apt.
fetch_lists() { # DIRECTORY [SUITE ARCHITECTURE]
    rm -rf "$1"
    mkdir -p "$1/apt/lists/partial"
    cat >"$1/apt/conf" <<CONF
Dir::State::Lists "$1/apt/lists";
Dir::Cache "$1/apt";
Dir::Cache::pkgcache "pkgcache.bin";
Acquire::Languages "none";
Acquire::Retries "3";
Acquire::IndexTargets::deb::DEP-11::DefaultEnabled "false";
APT::Sandbox::User "$(id -un)";
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
CONF
    if [ $# -gt 1 ]; then
        address=$(mirror) || return
        echo "deb [arch=$3 signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $address $2 main" >"$1/apt/sources.list"
        cat >>"$1/apt/conf" <<CONF
Dir::Etc::SourceList "$1/apt/sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::State::status "/dev/null";
APT::Architecture "$3";
APT::Default-Release "";
CONF
    fi
    apt-get -qq -c "$1/apt/conf" update
}

# Call fetch_lists first. DIRECTORY/unpacked is created only on success.
unpack() ( # DIRECTORY PACKAGE...
    cd "$1/apt" || exit
    shift
    apt-get -qq -c conf download "$@"
    for package in *.deb; do dpkg -x "$package" ..; done
    cd .. || exit
    rm -r apt
    touch unpacked
)
