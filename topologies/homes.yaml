# Eight residential and mobile clients on asymmetric links to a server.
#
# Typical consumer bandwidths of the 2020s and typical domestic latencies; not based on measurements.

preset: star
source: typical values, not measured
links:
  # `up` is towards the server. Keys outside `up` and `down` apply to both directions.
  - {delay: 3 ms, up: {bandwidth: 500 Mbit/s}, down: {bandwidth: 1 Gbit/s}}                  # w1: fibre
  - {delay: 4 ms, up: {bandwidth: 100 Mbit/s}, down: {bandwidth: 300 Mbit/s}}                # w2: fibre
  - {delay: 10 ms, up: {bandwidth: 50 Mbit/s}, down: {bandwidth: 500 Mbit/s}}                # w3: cable
  - {delay: 10 ms, up: {bandwidth: 40 Mbit/s}, down: {bandwidth: 100 Mbit/s}}                # w4: VDSL
  - {delay: 12 ms, up: {bandwidth: 10 Mbit/s}, down: {bandwidth: 50 Mbit/s}}                 # w5: VDSL, long line
  - {delay: 20 ms, up: {bandwidth: 1 Mbit/s}, down: {bandwidth: 16 Mbit/s}}                  # w6: ADSL
  - {delay: 25 ms, jitter: 5 ms, up: {bandwidth: 15 Mbit/s}, down: {bandwidth: 50 Mbit/s}}   # w7: LTE
  - {delay: 30 ms, jitter: 8 ms, up: {bandwidth: 5 Mbit/s}, down: {bandwidth: 20 Mbit/s}}    # w8: LTE, cell edge
lan: {bandwidth: 1 Gbit/s, delay: 50 us}
