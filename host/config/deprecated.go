package config

// MaxRate is the largest N of a rate.
//
// Deprecated: Load and Parse check rates.
const MaxRate = maxRate

// ParseRate reads a rate such as "10/s".
//
// Deprecated: Load and Parse read the rates of a configuration.
func ParseRate(s string) (Rate, error) { return parseRate(s) }

// ValidQueue reports whether a queue may have this name.
//
// Deprecated: Load and Parse check the names of queues.
func ValidQueue(name string) bool { return validQueue(name) }
