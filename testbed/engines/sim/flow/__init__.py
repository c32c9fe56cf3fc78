"""The flow model, which shares links among messages at fluid rates. Start with `network.py`.

tcp/  its approximation of TCP
"""
