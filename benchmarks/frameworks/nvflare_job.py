"""Submits FedAvg to the server of nvflare.yaml, and waits for it."""

from meter import STEPS
from mlp import Model
from nvflare.app_opt.pt.recipes.fedavg import FedAvgRecipe
from nvflare.recipe import ProdEnv

ADMIN = "admin@example.org"
recipe = FedAvgRecipe(name="fedavg", model=Model(), train_script="nvflare_client.py", min_clients=2, num_rounds=STEPS)
recipe.execute(ProdEnv(f"workspace/wan/prod_00/{ADMIN}", username=ADMIN, login_timeout=30)).get_result()
