"""Small networks for emulation tests."""

from testbed.network.model import Channel, Link, Network, Site


def make_symmetric_link(a: str, b: str, channel: Channel) -> Link:
    return Link(a, b, channel, channel)


def make_star() -> Network:
    """Build a star of eight workers on heterogeneous links, the first of which is slow and asymmetric."""
    sites = tuple(Site(f"site{i}", (f"h{i}",)) for i in range(9))
    links = [Link("site0", "site1", Channel(2e6, 0.001), Channel(8e6, 0.004))]
    links += [make_symmetric_link("site0", f"site{i}", Channel(10e6 * i, 0.004 * i)) for i in range(2, 9)]
    return Network("star", sites, tuple(links), tuple(f"h{i}" for i in range(1, 9)), "h0")


def make_qdisc_star() -> Network:
    """Build a star of three links with 100 kB queues, each with a different queueing discipline."""
    sites = tuple(Site(f"site{i}", (f"h{i}",)) for i in range(4))
    kinds = enumerate(("fifo", "fq_codel", "red"), 1)
    links = tuple(
        make_symmetric_link("site0", f"site{i}", Channel(5e6, 0.020, 100_000, qdisc=kind)) for i, kind in kinds
    )
    return Network("queues", sites, links, ("h1", "h2", "h3"), "h0")


def make_shallow_buffer_star() -> Network:
    """Build a star whose queues hold a few percent of the bandwidth-delay product, too little for unpaced TCP."""
    kinds = [(100e6, 0.010, 30_000), (100e6, 0.050, 30_000), (60e6, 0.030, 64_000), (1e9, 0.005, 30_000),
             (10e6, 0.1, 30_000)]  # fmt: skip
    sites = (Site("hub", ("h0",)), *(Site(f"s{i}", (f"h{i}",)) for i in range(1, 6)))
    links = tuple(make_symmetric_link("hub", f"s{i}", Channel(*kind)) for i, kind in enumerate(kinds, 1))
    return Network("short", sites, links, ("h1", "h2", "h3", "h4", "h5"), "h0")


def make_long_fat_network() -> Network:
    """Build a two-host network with 1 Gbit/s and a 200 ms RTT."""
    sites = (Site("a", ("h1",)), Site("b", ("h2",)))
    return Network("long", sites, (make_symmetric_link("a", "b", Channel(1e9, 0.1)),), ("h1", "h2"))


def make_chain() -> Network:
    """Build a chain of three sites, with two hosts on a shaped LAN in the middle."""
    sites = (
        Site("west", ("west-1",)),
        Site("middle", ("m1", "m2"), Channel(200e6, 0.0005)),
        Site("east", ("e1",)),
    )
    links = (
        make_symmetric_link("west", "middle", Channel(100e6, 0.010)),
        make_symmetric_link("middle", "east", Channel(40e6, 0.025, queue=60_000)),
    )
    return Network("line", sites, links, ("west-1", "m1", "m2", "e1"))


def make_lossy_chain() -> Network:
    """Build a chain with one-way packet loss on one link and jitter on the other."""
    sites = (Site("a", ("h1",)), Site("b", ("h2",)), Site("c", ("h3",)))
    links = (
        Link("a", "b", Channel(100e6, 0.020, loss=0.1), Channel(100e6, 0.020)),
        Link("b", "c", Channel(None, 0.020, jitter=0.002), Channel(None, 0.020)),
    )
    return Network("rough", sites, links, ("h1", "h2", "h3"))


def make_triangle() -> Network:
    """Build a triangle of switches in which one link has a higher latency than the two-hop path."""
    sites = (Site("a", ("h1", "h2")), Site("b", ("h3",)), Site("c", ("h4",)))
    links = (
        make_symmetric_link("a", "b", Channel(50e6, 0.010)),
        make_symmetric_link("b", "c", Channel(40e6, 0.020)),
        make_symmetric_link("a", "c", Channel(30e6, 0.050)),
    )
    return Network("loop", sites, links, ("h1", "h2", "h3", "h4"), forwarding="sdn")
