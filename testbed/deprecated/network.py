"""The section classes of networks, which earlier versions imported in advance."""

from testbed.spec.network.topology import SECTIONS, import_section

SCHEMAS = {key: import_section(key) for key in SECTIONS}
