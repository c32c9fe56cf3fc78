"""Write the synthetic patient records in `sites/`. The hospitals differ in size, age distribution and prevalence."""

from pathlib import Path

import numpy as np
import pandas as pd

rng = np.random.default_rng(1)
for site, size, mean_age in (("oslo", 600, 66), ("lima", 300, 52), ("pune", 150, 45)):
    table = pd.DataFrame({"patient": [f"{site[0].upper()}{index:03}" for index in range(size)]})
    table["age"] = rng.normal(mean_age, 11, size).clip(18, 95).round().astype(int)
    table["bmi"] = rng.normal(27, 4, size).round(1)
    table["systolic"] = (100 + 0.5 * table["age"] + rng.normal(0, 14, size)).round().astype(int)
    table["smoker"] = rng.choice(["never", "former", "current"], size, p=[0.55, 0.25, 0.2])
    logit = 0.07 * (table["age"] - 60) + 0.05 * (table["systolic"] - 130) + 0.08 * (table["bmi"] - 26) ** 2 - 2.6
    logit += 1.5 * (table["smoker"] == "current")
    table["readmitted"] = (rng.random(size) < 1 / (1 + np.exp(-logit))).astype(int)
    table.to_csv(Path(__file__).parent / "sites" / f"{site}.csv", index=False)
