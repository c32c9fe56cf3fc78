"""Edits of built-in algorithms that change no run, such as a new trait, and therefore repeat none."""

from collections.abc import Mapping

EQUIVALENT_SOURCES = {
    "12837177df5d4636": "bda9c1767d70269c",  # _netmax_grid.py
    "787fa7d565389449": "bda9c1767d70269c",  # _netmax_grid.py
    "202d2b41d1acbe55": "26ca3e0c4b828181",  # _netmax_planner.py
    "fb9a2ef37e3c2a4e": "23e1af2737523023",  # adpsgd.py
    "3e3295f7c8c8a22a": "0db1a0cf8d669c6d",  # adpsgd_pull.py
    "6375a11e3896b6c7": "d70fcaf0f806036e",  # async_diloco.py
    "c730723cc9c5d4ee": "85217095ac460717",  # divshare.py
    "aad31ce15d8933c9": "3eeb0251ff70a7dc",  # fair_asgd.py
    "a10a0879e759f995": "1638c3ba4e742c4d",  # fedavg.py
    "9028867855554f21": "9a0118860f2b4a4a",  # groups_in_turn.py
    "1dce3e8488ab9377": "235b519533c662b3",  # gssp.py
    "92e658480ed2bcd0": "b9b8c302736f0752",  # halos.py
    "5ba54054cdf03c22": "06b3d5a7d6bf3890",  # hips.py
    "155f6bfc148c202f": "b62561fd15de9da9",  # lb_bsp.py
    "816935ea7f21ee69": "9d51b836894fefda",  # netmax.py
    "13e37272a2715b2d": "9d51b836894fefda",  # netmax.py
    "7bd792459cb00ba8": "efa4ffa8f9dabeb9",  # prague.py
    "920b66be360359ec": "ae8f6b3277a252e5",  # ssp.py
    "95556a00685f0bce": "6e0e6b00a19d55d1",  # diloco.py
    "7b326021e0f68700": "1638c3ba4e742c4d",  # fedavg.py
    "3613e989f2cb39a6": "dd3a0db3f627652f",  # fedprox.py
    "1b65da8c1a727916": "ebb4d35bef4c7f7c",  # scaffold.py
    "3ab94d05fc358fe3": "f4a4972e6020bac4",  # sharded_ssgd.py
    "0a02667cc271bacf": "004f423fa0201af6",  # splitfed.py
    "f5bb4d4530033f20": "971080680639d00d",  # streamed_aggregation.py
}
"""The digest that a file had before the first of such edits, by its digest after each."""


def undo_harmless_edits(digests: Mapping[str, str]) -> dict[str, str]:
    """Return the digests that some built-in files had before such edits."""
    return {name: EQUIVALENT_SOURCES.get(digest, digest) for name, digest in digests.items()}
