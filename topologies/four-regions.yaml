# Four regions with two workers each. Every region has fast links to two others and a slow link to the third, so peer
# selection matters. The parameter server has its own site, with a direct link to every region.

source: synthetic

sites:
  cloud: {hosts: [server], lan: {bandwidth: 1 Gbit/s, delay: 50 us}}
  north: {hosts: [w1, w2], lan: {bandwidth: 1 Gbit/s, delay: 50 us}}
  east: {hosts: [w3, w4], lan: {bandwidth: 1 Gbit/s, delay: 50 us}}
  south: {hosts: [w5, w6], lan: {bandwidth: 1 Gbit/s, delay: 50 us}}
  west: {hosts: [w7, w8], lan: {bandwidth: 1 Gbit/s, delay: 50 us}}

routes: fewest-links    # traffic takes the direct link, even if it is slow
links:
  - {between: [north, east], bandwidth: 100 Mbit/s, rtt: 30 ms}
  - {between: [east, south], bandwidth: 50 Mbit/s, rtt: 60 ms}
  - {between: [south, west], bandwidth: 100 Mbit/s, rtt: 40 ms}
  - {between: [west, north], bandwidth: 50 Mbit/s, rtt: 80 ms}
  - {between: [north, south], bandwidth: 2 Mbit/s, rtt: 150 ms}
  - {between: [east, west], bandwidth: 1 Mbit/s, rtt: 200 ms}
  - {between: [north, cloud], bandwidth: 100 Mbit/s, rtt: 20 ms}
  - {between: [east, cloud], bandwidth: 50 Mbit/s, rtt: 60 ms}
  - {between: [south, cloud], bandwidth: 20 Mbit/s, rtt: 100 ms}
  - {between: [west, cloud], bandwidth: 10 Mbit/s, rtt: 150 ms}

tcp: {slow_start_after_idle: false}
server: server
