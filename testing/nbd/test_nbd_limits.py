"""Replies that reach the limits of the server."""

import nbd
from harness.nbd_servers import NbdServer

SECTOR = 512


def test_block_status_continues_behind_a_full_reply(cluster, disk):
    handle = nbd.NBD()
    handle.add_meta_context(nbd.CONTEXT_BASE_ALLOCATION)
    handle.connect_uri(NbdServer(cluster, disk).uri())
    stride, count = 16 * SECTOR, 2100
    for index in range(count):
        handle.pwrite(b"x" * SECTOR, index * stride)
    handle.flush()

    replies = []
    while (offset := sum(sum(reply[::2]) for reply in replies)) < count * stride:
        handle.block_status(count * stride - offset, offset, lambda _context, _offset, entries, _error: replies.append(entries))
    assert 0 < max(len(reply) // 2 for reply in replies) <= 4096
    extents = [(size, flags != 0) for reply in replies for size, flags in zip(reply[::2], reply[1::2], strict=True)]
    assert extents == [(SECTOR, False), (stride - SECTOR, True)] * count


def test_export_beyond_the_listing_opens_by_name(cluster, directory, disk, tmp_path):
    for index in range(10_000):
        (tmp_path / f"{index:05}").touch()
    cluster.run("fs", "put", "-r", str(tmp_path), f"{directory}/disks")
    cluster.run("fs", "mv", disk, f"{directory}/disks/vm")
    handle = nbd.NBD()
    handle.set_opt_mode(True)
    handle.connect_uri(NbdServer(cluster, f"{directory}/disks").uri())
    names = []
    handle.opt_list(lambda name, _description: names.append(name))
    assert names == [f"{index:05}" for index in range(10_000)]
    handle.set_export_name("vm")
    handle.opt_go()
    assert handle.get_size() == 64 << 20
