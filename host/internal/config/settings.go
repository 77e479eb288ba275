package config

import "cmp"

// Settings is a key at the top of the file that a feature reads, usually a table.
type Settings struct {
	Key string
	// Descriptions is TOML with a text for editors for the key and for each key below it, by its path, with * for a name.
	Descriptions string
	// Defaults sets the values that hold if the file does not have them. It may be nil.
	Defaults func(*Config)
	// Read copies the key's node into the configuration. The JSON Schema comes from it too, so it reads each value with a Setter.
	Read func(Node, *Config)
	// Check reports values that contradict other parts of the file. It gets the key's node without its value, and may be nil.
	Check func(Node, *Config)
}

// Keep stores the values of a feature's key, for Own. A change of them needs a restart.
func Keep[T any](c *Config, key string, values *T) {
	if c.own == nil {
		c.own = map[string]any{}
	}
	c.own[key] = values
}

// KeepLive is Keep for values that a reload replaces.
func KeepLive[T any](c *Config, key string, values *T) {
	if c.live == nil {
		c.live = map[string]any{}
	}
	c.live[key] = values
}

// Own returns what Keep or KeepLive has stored for a key. If a program has made the Config itself, Own returns zero values.
func Own[T any](c *Config, key string) *T {
	if values, ok := cmp.Or(c.own[key], c.live[key]).(*T); ok {
		return values
	}
	return new(T)
}

// FeatureSendsTo reports whether the values of a feature direct messages to a job. Such values have a method SendsTo.
func FeatureSendsTo(c *Config, job string) bool {
	for _, values := range c.live {
		if v, ok := values.(interface{ SendsTo(job string) bool }); ok && v.SendsTo(job) {
			return true
		}
	}
	return false
}

// withFeatures adds the keys of the features to the known keys of a file.
func (c *Config) withFeatures(known Fields, features []Settings) Fields {
	for _, f := range features {
		known[f.Key] = func(n Node) { f.Read(n, c) }
	}
	return known
}
