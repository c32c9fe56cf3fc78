for round in 1 2 3; do
    sleep 1.1
    echo "metric: {\"accuracy\": 0.$round, \"loss\": 1.$round, \"round\": $round}"
done
