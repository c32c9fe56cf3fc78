"""How user code is referenced and loaded, and which files belong to it. Start with `loader.py`.

    Reference --> loader --> Manifest --> cache keys, container mounts, cluster bundles
    run --> open_monitor --> stored manifest --> staleness, stored sources

A `Reference` names a file, or a definition in a file or module. `testbed.record.provenance.opened_files` turns the
monitor's log into the stored manifest.

confinement/  namespaces and overlays for user code outside a run
inputs/       the variables and directories that it reads
objects/      the tensors, datasets and modules of a notebook
sharing/      the classes that several of its files define
"""
