# Two-level hierarchy: three data centres with fast LANs, and a fourth that hosts the parameter server.
#
# The workers of a data centre share one WAN link. Hierarchical aggregation, as in GeoMX's HiPS, cuts the traffic on
# that link to a third. Place the aggregators with e.g. `roles: {gatherer: [w1, w4, w7]}`.
#
# The topology follows GeoMX (github.com/INET-RC/GeoMX). Bandwidths and delays are synthetic.

source: synthetic, based on GeoMX

sites:
  centre: {hosts: [server], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
  north: {hosts: [w1, w2, w3], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
  east: {hosts: [w4, w5, w6], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
  south: {hosts: [w7, w8, w9], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}

links:
  - {between: [north, centre], bandwidth: 155 Mbit/s, delay: 10 ms}
  - {between: [east, centre], bandwidth: 100 Mbit/s, delay: 20 ms}
  - {between: [south, centre], bandwidth: 50 Mbit/s, delay: 40 ms}

server: server
