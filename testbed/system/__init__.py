"""The local machine, whatever the experiment: files, processes, memory and installed packages.

The modules are independent, so start with the one that has the name of the feature, such as `locks.py`.

downloads/  verified downloads over HTTP and from Debian mirrors
"""
