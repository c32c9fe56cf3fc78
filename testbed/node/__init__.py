"""What runs under an algorithm, on every engine. Start with `node.py`.

messaging/  matching, collectives and membership
wire/       frames, their striping, and their transport over TCP
process/    the process of an emulated node
"""
