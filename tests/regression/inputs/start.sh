# Reports the hundredths of a second at which it starts as its loss.
read -r uptime _ </proc/uptime
echo "metric: {\"accuracy\": 0.5, \"loss\": 1.${uptime#*.}, \"round\": 1}"
