"""Writes the frames between two Ethernet addresses to a pcap file. Arguments: FILE INTERFACE ADDRESS ADDRESS."""

import socket
import struct
import sys
import time

ETH_P_ALL = 3
SO_RCVBUFFORCE = 33
LONGEST_FRAME = 1 << 18


def capture(path: str, interface: str, *addresses: str) -> None:
    ends = {bytes.fromhex(address.replace(":", "")) for address in addresses}
    tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 64 << 20)
    tap.bind((interface, ETH_P_ALL))
    with open(path, "wb", buffering=0) as file:
        file.write(struct.pack("IHHIIII", 0xA1B2C3D4, 2, 4, 0, 0, LONGEST_FRAME, 1))
        while frame := tap.recv(LONGEST_FRAME):
            is_multicast = frame[0] & 1
            if frame[6:12] in ends and (frame[:6] in ends or is_multicast):
                file.write(struct.pack("IIII", *divmod(time.time_ns() // 1000, 10**6), len(frame), len(frame)) + frame)


if __name__ == "__main__":
    capture(*sys.argv[1:])
