import time

from shop import odd

odd.hooks.append("once")
LOADED = time.time()
