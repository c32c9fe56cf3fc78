# Full mesh of ten IBM Cloud regions (45 links) with mean RTTs from September 2024.
#
# The source has no bandwidth data, so the experiment must specify it:
#
#   network: {use: ibm10, bandwidth: 100 Mbit/s}
#
# Source: IBM Cloud's documentation of its virtual private clouds (ibm-cloud-docs/vpc), page on network latency,
# 31 August to 29 September 2024. Its measurements are cited as facts; the page states no licence for them.

matrix: ibm10.csv
source: IBM Cloud Docs, VPC network latency
lan: {bandwidth: 10 Gbit/s, delay: 50 us}

coordinates:
  {dallas: [32.8, -96.8], toronto: [43.7, -79.4], washington: [38.9, -77.0], frankfurt: [50.1, 8.7],
  london: [51.5, -0.1], madrid: [40.4, -3.7], osaka: [34.7, 135.5], sydney: [-33.9, 151.2], tokyo: [35.7, 139.7],
  sao-paulo: [-23.5, -46.6]}
