"""The last module that the fork server preloads. Importing it excludes all existing objects from garbage collection.

Otherwise, the server would spend a fifth of its CPU time on the collections at its exit.
"""

import gc

gc.freeze()
gc.enable()
