# Configure the server address and submit the Flower app. Usage: sh run_flower.sh LOCAL_STEPS
mkdir -p ~/.flwr
printf '[superlink.network]\naddress = "server:8000"\ninsecure = true\n' >~/.flwr/config.toml
exec flwr run flower_app network --stream --run-config "local-steps=$1"
