/*
 * Usage: slow-disk IMAGE
 *
 * Covers a disk image with a FUSE file whose fsync takes 3 ms. A loop device on that file turns each cache flush into
 * an fsync, so the delay applies to every program and every way of syncing. Exits when the mount's last user is gone.
 */
#define _GNU_SOURCE
#define _FILE_OFFSET_BITS 64
#define FUSE_USE_VERSION 31
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <stdio.h>
#include <unistd.h>

static int image;

static int result(ssize_t value) {
    return value < 0 ? -errno : (int)value;
}

static int disk_getattr(const char *path, struct stat *status, struct fuse_file_info *file) {
    return result(fstat(image, status));
}

static int disk_open(const char *path, struct fuse_file_info *file) {
    /* The image is in memory already. */
    file->direct_io = 1;
    return 0;
}

static int disk_read(const char *path, char *data, size_t size, off_t offset, struct fuse_file_info *file) {
    return result(pread(image, data, size, offset));
}

static int disk_write(const char *path, const char *data, size_t size, off_t offset, struct fuse_file_info *file) {
    return result(pwrite(image, data, size, offset));
}

static int disk_discard(const char *path, int mode, off_t offset, off_t size, struct fuse_file_info *file) {
    return result(fallocate(image, mode, offset, size));
}

static int disk_flush(const char *path, int data_only, struct fuse_file_info *file) {
    return result(usleep(3000));
}

int main(int argc, char **argv) {
    static const struct fuse_operations operations = {
        .getattr = disk_getattr,
        .open = disk_open,
        .read = disk_read,
        .write = disk_write,
        .fallocate = disk_discard,
        .fsync = disk_flush,
    };

    image = open(argv[argc - 1], O_RDWR);
    if (image < 0) {
        perror(argv[argc - 1]);
        return 1;
    }
    return fuse_main(argc, argv, &operations, NULL);
}
