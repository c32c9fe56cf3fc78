# Full mesh of thirteen AWS regions (78 links) with measured, slightly asymmetric one-way delays.
#
# The source has no bandwidth data, so the experiment must specify it:
#
#   network: {use: aws13, bandwidth: 100 Mbit/s}                                            one worker per region
#   network: {use: aws13, bandwidth: 100 Mbit/s, workers: {london: 2, tokyo: 1}, server: tokyo}
#
# Source: cometbft/cometbft (Apache-2.0 licence), test/e2e/pkg/latency/aws-latencies.csv at 8b85a3b.

matrix: aws13.csv
source: cometbft/cometbft (Apache-2.0)
lan: {bandwidth: 10 Gbit/s, delay: 50 us}

# Latitude and longitude of each region's nominal location, for maps.
coordinates:
  {virginia: [38.9, -77.4], canada: [45.5, -73.6], california: [37.4, -122.0], london: [51.5, -0.1],
  oregon: [45.8, -119.7], ireland: [53.3, -6.3], frankfurt: [50.1, 8.7], sao-paulo: [-23.5, -46.6],
  tokyo: [35.7, 139.7], mumbai: [19.1, 72.9], sydney: [-33.9, 151.2], seoul: [37.6, 127.0], singapore: [1.3, 103.8]}
