#!/bin/sh
# Builds the guests' `vmlinuz`, `initrd` and root file system in DIRECTORY, by unpacking Debian packages. The guests have no systemd,
# which is too slow under an emulator. guests.sh adds Systole and its configuration.
set -eu
[ $# -eq 1 ] || { echo "usage: $0 DIRECTORY" >&2; exit 2; }
here=$(cd "$(dirname "$0")" && pwd) out=$1
# shellcheck source=scripts/apt.sh
. "$here/../apt.sh"
made_by=$(cat "$0" "$here/guest/initrd" | cksum)
[ "$(cat "$out/made-by" 2>/dev/null)" != "$made_by" ] || exit 0
rm -f "$out/made-by"
root=$out/root

# Use the host's Debian release, so that programs built on the host run in the guests.
fetch_lists "$root" "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" amd64
kernel=$(apt-cache -c "$root/apt/conf" depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-.*\)/\1/p')
packages=$(apt-get -c "$root/apt/conf" --simulate --no-install-recommends install \
    bash busybox-static coreutils dash drbd-utils e2fsprogs grep kmod mawk mount psmisc sed util-linux | awk '$1 == "Inst" { print $2 }')
# shellcheck disable=SC2086 # words on purpose
unpack "$root" $packages "$kernel"

cd "$root"
for directory in bin sbin lib lib64; do
    mkdir -p "usr/$directory"
    [ ! -d "$directory" ] || cp -al --remove-destination "$directory/." "usr/$directory"
    rm -rf "$directory"
    ln -s "usr/$directory" "$directory"
done
mkdir -p dev proc root run srv sys tmp var/lib/heartbeat var/log
ln -s /run var/run
ln -s /run var/lock
ln -s /proc/mounts etc/mtab
ln -s mawk usr/bin/awk
for tool in $(usr/bin/busybox --list); do
    [ -e "usr/bin/$tool" ] || [ -L "usr/bin/$tool" ] || [ -e "usr/sbin/$tool" ] || ln -s busybox "usr/bin/$tool"
done
mv boot/vmlinuz-* ../vmlinuz
mv usr/lib/modules ../all-modules

# The modules that the guests need are all loaded by the initrd.
rm -rf ../first
mkdir -p ../first/bin ../first/lib/modules
version=$(ls ../all-modules)
mv ../all-modules ../first/lib/modules/all
(
    cd ../first/lib/modules
    mkdir "$version"
    for module in 'virtio*' failover net_failover ext4 jbd2 mbcache crc16 crc32c_generic libcrc32c lru_cache drbd; do
        find all -name "$module.ko*" -exec cp {} "$version" \;
    done
    rm -r all
)
cp usr/bin/busybox ../first/bin
cp "$here/guest/initrd" ../first/init
usr/bin/busybox depmod -b ../first "$version"
(cd ../first && find . | bin/busybox cpio -o -H newc >../initrd 2>/dev/null)
rm -r ../first usr/share/doc usr/share/locale usr/share/man
rm -rf etc/init.d
echo "$made_by" >../made-by
