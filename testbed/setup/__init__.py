"""Set-up scripts for the Makefile and the Dockerfile."""
