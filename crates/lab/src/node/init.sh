# shellcheck shell=bash
# Sets up one machine inside fresh namespaces. Arguments: name, root directory, disk directory, program under test
# (or nothing), serial line (or nothing). Runs between the prologue and the epilogue of namespace.rs.
name=$1 root=$2 disk=$3 program=$4 serial=$5

echo "$name" >/proc/sys/kernel/hostname

# A root of its own in memory. The host's programs are shared, read-only; /etc and /var are the machine's own disk.
mount -t tmpfs -o mode=755,size=256m lab "$root"
for directory in /usr /bin /sbin /lib /lib32 /lib64 /libx32; do
    if [ -L "$directory" ]; then
        cp -P "$directory" "$root$directory"
    elif [ -d "$directory" ]; then
        mkdir "$root$directory"
        mount --rbind "$directory" "$root$directory"
        mount -o remount,bind,ro "$root$directory"
    fi
done
mkdir "$root/etc" "$root/var" "$root/proc" "$root/sys" "$root/dev" "$root/run" "$root/root" "$root/home" "$root/old"
mkdir -m 1777 "$root/tmp"
mkdir -p "$root/run/lock" "$root/opt/systole/bin"
# Use noatime: the first read of a new directory would update its access time, and that write can block behind other disk
# activity, such as a build. A long-running server updates it only once a day.
for directory in etc var; do
    mount --bind "$disk/$directory" "$root/$directory"
    mount -o remount,bind,noatime "$root/$directory"
done

mkdir "$root/dev/pts"
mkdir -m 1777 "$root/dev/shm"
for device in null zero full random urandom tty; do
    : >"$root/dev/$device"
    mount --bind "/dev/$device" "$root/dev/$device"
done
mount -t devpts -o newinstance,ptmxmode=0666,mode=0620 lab "$root/dev/pts"
ln -s pts/ptmx "$root/dev/ptmx"
ln -s /proc/self/fd "$root/dev/fd"
ln -s /proc/self/fd/0 "$root/dev/stdin"
ln -s /proc/self/fd/1 "$root/dev/stdout"
ln -s /proc/self/fd/2 "$root/dev/stderr"
if [ -n "$serial" ]; then
    : >"$root/dev/ttyS0"
    mount --bind "$serial" "$root/dev/ttyS0"
fi

if [ -n "$program" ]; then
    : >"$root/opt/systole/bin/systole"
    mount --bind "$program" "$root/opt/systole/bin/systole"
    daemon=$(dirname "$program")/systoled
    if [ -f "$daemon" ]; then
        : >"$root/opt/systole/bin/systoled"
        mount --bind "$daemon" "$root/opt/systole/bin/systoled"
    else
        # Released versions and `cargo install` have no systoled. Their systole acts as the daemon when called by this name.
        ln -s systole "$root/opt/systole/bin/systoled"
    fi
    rehearse=$(dirname "$program")/systole-rehearse
    if [ -f "$rehearse" ]; then
        : >"$root/opt/systole/bin/systole-rehearse"
        mount --bind "$rehearse" "$root/opt/systole/bin/systole-rehearse"
    fi
    for other in heartbeat cl_status cl_respawn hb_standby hb_takeover hb_addnode hb_delnode hb_setweight hb_setsite; do
        ln -s systole "$root/opt/systole/bin/$other"
    done
fi

# While make coverage runs, the programs count their lines there.
if [ -d /run/systole-coverage ]; then
    mkdir "$root/run/systole-coverage"
    mount --bind /run/systole-coverage "$root/run/systole-coverage"
fi

mount -t proc -o nosuid,nodev,noexec lab "$root/proc"
mount -t sysfs -o ro,nosuid,nodev,noexec lab "$root/sys"

cd "$root" || exit
pivot_root . old
cd /
umount -l /old
rmdir /old
ip link set lo up
