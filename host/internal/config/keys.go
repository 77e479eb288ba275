package config

// minStoreKey is the shortest key that is hard to guess, in bytes.
const minStoreKey = 16

// storeKey reads a key of [store].
func storeKey(p *Secret) Setter {
	return func(n Node) {
		if keyOfHosts((*string)(p))(n); *p != "" && len(*p) < minStoreKey {
			n.Fail("is too short to be safe; use at least %d random characters", minStoreKey)
		}
	}
}

// oldKeys reads a list of such keys. Its errors quote nothing, because a key may have been written in place of its source.
func oldKeys(into []Secret) Setter {
	return func(n Node) {
		if n.accepts(shape{Type: "array", Items: new(secretShape)}) {
			return
		}
		switch values, ok := n.Value.([]any); {
		case !ok:
			n.Fail(`is %s; write a list such as ["env:OLD_STORE_KEY"]`, typeOf(n.Value))
		case len(values) > len(into):
			n.Fail("has %d keys, and may have %d; guesthand rekey says when you can remove some", len(values), len(into))
		default:
			for i, v := range values {
				entry := n
				entry.Value = v
				storeKey(&into[i])(entry)
			}
		}
	}
}

// StoreKeys returns the key that writes, and then the old ones. It is empty without a key.
func StoreKeys(c *Config) (keys [][]byte) {
	for _, key := range append([]Secret{c.Store.Key}, c.Store.OldKeys[:]...) {
		if key != "" {
			keys = append(keys, []byte(key))
		}
	}
	return keys
}
