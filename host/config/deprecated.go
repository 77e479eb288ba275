package config

import "github.com/guesthand/guesthand/host/internal/config"

// MaxRate is the largest N of a rate.
//
// Deprecated: Load and Parse check rates.
const MaxRate = config.MaxRate

// ParseRate reads a rate such as "10/s".
//
// Deprecated: Load and Parse read the rates of a configuration.
func ParseRate(s string) (Rate, error) { return config.ParseRate(s) }

// ValidQueue reports whether a queue may have this name.
//
// Deprecated: Load and Parse check the names of queues.
func ValidQueue(name string) bool { return config.ValidQueue(name) }
