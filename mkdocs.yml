# The manual as a website: `make docs`. Zensical reads this format.
site_name: wan-testbed
site_description: Which training algorithm reaches the target first on this network, by how much, and why?
docs_dir: docs
site_dir: site
use_directory_urls: false # so that pages open from a folder, too
nav:
  - Start: index.md
  - Tutorial: tutorial.md
  - The default experiment: default-experiment.md
  - Gallery: gallery.md
  - Installing: installing.md
  - Write:
      - Algorithms: algorithms.md
      - Experiment files: experiments.md
      - Networks: networks.md
      - Data and models: data.md
      - Sweeps: sweeps.md
      - Energy: energy.md
      - Your own program: programs.md
  - Understand:
      - Results: results.md
      - Which algorithm: atlas.md
      - How fast a link: link-speed.md
      - Language models: language.md
      - Engines: engines.md
      - Emulation fidelity: fidelity.md
      - Published claims: claims.md
      - Artefact evaluation: artefact.md
  - Use:
      - Commands: commands.md
      - Python: python.md
      - Clusters: clusters.md
theme:
  name: material
  language: en
  font: false # no fonts from elsewhere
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
