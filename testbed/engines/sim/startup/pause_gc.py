"""The first module that the fork server preloads. Importing it pauses garbage collection until `freeze_heap`.

Otherwise, collections would take a quarter of the time of the imports in between.
"""

import gc

gc.disable()
