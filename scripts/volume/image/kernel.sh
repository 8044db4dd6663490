#!/bin/sh
# Builds WORK/kernel and WORK/initrd, and copies the modules that the tests need into WORK/root.
set -eu
work=$1 here=$(cd "$(dirname "$0")" && pwd)
cd "$work/parts"
[ -e lib/modules ] || ln -s usr/lib lib
version=$(ls lib/modules)
modules=lib/modules/$version

# depmod would take long for all modules, so follow the dependencies directly.
find "$modules" -name '*.ko*' >module-list
copy_modules() { # ROOT PATTERN
    pattern=$2
    mkdir -p "$1/$modules"
    while [ -n "$pattern" ]; do
        grep -E "/($pattern)\.ko" module-list >selected
        xargs cp --parents -t "$1" <selected
        pattern=$(xargs modinfo -F depends <selected | tr , '\n' | grep . | sort -u | sed 's/[-_]/[-_]/g' | paste -sd '|')
    done
    cp "$modules"/modules.* "$1/$modules"
    depmod -b "$1" "$version"
}
early='virtio_(pci|blk|net|console)|virtio-rng|ext4|crc32c_generic'
storage='xfs|loop|dm-(mod|delay)|drbd|overlay|9p|9pnet_virtio|autofs4'
network='wireguard|bridge|br_netfilter|veth|dummy|netfilter/.*|sch_netem|xfrm_user|(inet|tcp|udp|unix)_diag'
copy_modules "$work/root/usr" "$early|$storage|$network"
copy_modules "$work/early" "$early"

install -D "$(find . -path '*/bin/busybox')" "$work/early/bin/busybox"
install "$here/../guest/initrd" "$work/early/init"
(cd "$work/early" && find . | bin/busybox cpio -o -H newc >../initrd)

# Decompressing the kernel takes seconds in an emulator. With PVH, QEMU can boot the decompressed file.
python3 - "boot/vmlinuz-$version" "boot/config-$version" >"$work/kernel" <<'PYTHON'
import lzma, pathlib, sys
image, config = (pathlib.Path(name).read_bytes() for name in sys.argv[1:])
if b"CONFIG_PVH=y" in config and b"CONFIG_KERNEL_XZ=y" in config:
    # The x86 boot protocol's fields setup_sects and payload_offset.
    start = (image[0x1F1] + 1) * 512 + int.from_bytes(image[0x248:0x24C], "little")
    image = lzma.LZMADecompressor().decompress(image[start:])
sys.stdout.buffer.write(image)
PYTHON
