# Zensical configuration for `make docs`.
site_name: wan-testbed
site_description: A WAN emulation testbed for distributed training
docs_dir: docs
site_dir: site
use_directory_urls: false # allows browsing over file://
nav:
  - Overview: index.md
  - installing.md
  - concepts.md
  - Guides: [compare-algorithms.md, bring-a-model.md, fine-tuning.md, tutorial.md, run-a-program.md, planning.md]
  - "Reference: experiments": [experiments.md, networks.md, measuring.md, mininet.md, controllers.md, failures.md, data.md, custom.md, own-code.md, targets.md, sweeps.md, what-if.md, energy.md, cost.md, programs.md, flower.md, collectives.md]
  - "Reference: algorithms": [algorithms.md, baselines.md, stages.md, node.md, debugging.md]
  - "Reference: running": [commands.md, network-tools.md, python.md, api.md, clusters.md, results.md, bottlenecks.md, warnings.md, troubleshooting.md, compatibility.md]
  - "Reference: design": [architecture.md, engines.md, packet-model.md, fidelity.md]
  - Studies: [default-experiment.md, gallery.md, claims.md, atlas.md, transfer.md, link-speed.md, methodology.md, artefact.md]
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
