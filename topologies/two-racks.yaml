# Two racks with fast LANs, connected by one slow link.
#
# This file lists sites, hosts and links explicitly. The equivalent preset is:
#   {preset: two-racks, workers: 8, lan: {bandwidth: 1 Gbit/s, delay: 50 us}, link: {bandwidth: 100 Mbit/s, delay: 10 ms}}

sites:
  # Site names are free-form ("New York", 上海). Host names have up to 10 lower-case letters, digits and hyphens.
  rack-a:
    hosts: [server, w1, w2, w3, w4]
    lan: {bandwidth: 1 Gbit/s, delay: 50 us}    # each direction between a host and the site's router
  rack-b:
    hosts: [w5, w6, w7, w8]
    lan: {bandwidth: 1 Gbit/s, delay: 50 us}

links:
  # Values apply to both directions; `forward: {...}` and `backward: {...}` override one of them.
  # `forward` is the direction from the first site named in `between` to the second.
  - {between: [rack-b, rack-a], bandwidth: 100 Mbit/s, delay: 10 ms}

server: server
workers: [w1, w2, w3, w4, w5, w6, w7, w8]  # in rank order
