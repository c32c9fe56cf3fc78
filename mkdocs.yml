# Zensical configuration for `make docs`.
site_name: wan-testbed
site_description: A WAN emulation testbed for distributed training
docs_dir: docs
site_dir: site
use_directory_urls: false # allows browsing over file://
nav: # generated from docs/index.md by docs/generate_contents.py
  - Overview: index.md
  - Start:
    - "Installation": installing.md
    - "Your first experiment": first-experiment.md
    - "Concepts": concepts.md
    - "Troubleshooting": troubleshooting.md
  - Guides:
    - "Check the answer": check-the-answer.md
    - "Measure your network": measuring.md
    - "Run on your own machines": real-hosts.md
    - "Run on a cluster": clusters.md
    - "Bring your model": bring-a-model.md
    - "Fine-tune a pretrained model": fine-tuning.md
    - "Write an algorithm": write-an-algorithm.md
    - "Make training faster": what-if.md
    - "Run torchrun, MPI or Flower": programs.md
    - "Estimate days and cost": planning.md
    - "Use a Mininet script": mininet.md
    - "Run an SDN controller": controllers.md
  - Reference:
    - Experiments:
      - "Experiment files": experiments.md
      - "Networks": networks.md
      - "Failures": failures.md
      - "Datasets and models": data.md
      - "Custom data and models": custom.md
      - "Optimisers and schedules": optimisers.md
      - "Sweeps and tuning": sweeps.md
      - "NCCL collectives": collectives.md
    - Algorithms:
      - "Built-in algorithms": algorithms.md
      - "Federated options": baselines.md
      - "Pipelines and split learning": stages.md
      - "PyTorch loops": loops.md
      - "Node interface": node.md
      - "Debugging": debugging.md
      - "Your own code": own-code.md
    - Running:
      - "Commands": commands.md
      - "Python and notebooks": python.md
      - "API": api.md
      - "Network tools": network-tools.md
      - "Repeated runs": reruns.md
      - "Compatibility": compatibility.md
    - Output:
      - "Results and figures": results.md
      - "Bottlenecks": bottlenecks.md
      - "Energy": energy.md
    - Design:
      - "Engines": engines.md
      - "Architecture": architecture.md
    - Development:
      - "Extending the testbed": extending.md
      - "Tests": testing.md
      - "Revisions": revisions.md
      - "Set-up in detail": packaging.md
  - Evidence:
    - "Fidelity": fidelity.md
    - "The default experiment": default-experiment.md
    - "NBSync's and NetMax's claims": claims.md
    - "Rankings by network": atlas.md
    - "Eight workers against one": break-even.md
    - "CIFAR-10": transfer.md
    - "Bandwidth requirements": link-speed.md
    - "Methodology": methodology.md
    - "Artefact evaluation": artefact.md
theme:
  name: material
  language: en
  font: false # no external fonts
  features: [navigation.sections, navigation.top, content.code.copy, search.highlight]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, toggle: {icon: lucide/sun, name: Dark}}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, toggle: {icon: lucide/moon, name: Light}}
plugins: [search]
markdown_extensions:
  - tables
  - toc: {permalink: true}
  - pymdownx.highlight
  - pymdownx.superfences
