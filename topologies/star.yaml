# Four sites around a parameter server, with 100 Mbit/s links and continental latency.
#
#   network: star                                  use it unchanged
#   network: {use: star, tcp: {congestion: bbr}}   override the TCP settings

preset: star
workers: 4
links: {bandwidth: 100 Mbit/s, delay: 25 ms}    # one-way delay; applies to all links
lan: {bandwidth: 1 Gbit/s, delay: 50 us}        # between a host and its site's router
