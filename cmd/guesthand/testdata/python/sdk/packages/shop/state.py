tokens = {}
