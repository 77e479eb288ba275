import shop

shop.registry["plugin"] = object()
