# Each attempt takes one round trip of small packets, because nothing listens on the port.
for round in 1 2 3; do
    (: < /dev/tcp/w2/9) 2> /dev/null
    echo "metric: {\"accuracy\": 0.$round, \"loss\": 1.$round, \"round\": $round}"
done
