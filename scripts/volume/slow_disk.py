#!/usr/bin/env python3
"""Serves a disk image to one QEMU over NBD, as a disk with a write cache: reads and writes are quick, and a flush takes time.

Arguments: the image, the socket, and a file with the seconds that a flush takes, which may change at any time.

QEMU's throttle does not delay flushes, and dm-delay lets a forced write (FUA) pass as a cached one. This disk offers no forced
writes, so each becomes a write and a flush. See https://github.com/NetworkBlockDevice/nbd/blob/master/doc/proto.md.
"""

import asyncio
import errno
import os
import struct
import sys
from pathlib import Path

OLDSTYLE_GREETING = struct.Struct(">8sQQI124x")
OLDSTYLE_MAGIC = 0x00420281861253
HAS_FLAGS, SEND_FLUSH = 1, 4
REQUEST = struct.Struct(">6xHQQI")
READ, WRITE, DISCONNECT, FLUSH = range(4)
REPLY = struct.Struct(">IIQ")
REPLY_MAGIC = 0x67446698


async def serve(image: int, delay: Path, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    def reply(cookie: int, data: bytes = b"", error: int = 0) -> None:
        writer.write(REPLY.pack(REPLY_MAGIC, error, cookie) + data)

    loop = asyncio.get_running_loop()
    flushed_at = loop.time()
    writer.write(OLDSTYLE_GREETING.pack(b"NBDMAGIC", OLDSTYLE_MAGIC, os.fstat(image).st_size, HAS_FLAGS | SEND_FLUSH))
    while True:
        command, cookie, offset, length = REQUEST.unpack(await reader.readexactly(REQUEST.size))
        if command == READ:
            reply(cookie, os.pread(image, length, offset))
        elif command == WRITE:
            written = os.pwrite(image, await reader.readexactly(length), offset)
            reply(cookie, error=0 if written == length else errno.ENOSPC)
        elif command == FLUSH:
            # A disk does one flush at a time.
            flushed_at = max(flushed_at, loop.time()) + float(delay.read_text())
            loop.call_at(flushed_at, reply, cookie)
        elif command == DISCONNECT:
            writer.close()
            return
        else:
            reply(cookie, error=errno.EINVAL)


async def main(image_path: str, socket: str, delay: str) -> None:
    image = os.open(image_path, os.O_RDWR)
    server = await asyncio.start_unix_server(lambda *streams: serve(image, Path(delay), *streams), socket, limit=4 << 20)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
