// Package feature is the contract between the host and its features.
package feature

import "github.com/guesthand/guesthand/host/internal/config"

// Feature describes a feature.
type Feature struct {
	Settings config.Settings
}

// List is all features of a program.
type List []Feature

// Settings returns the keys of the configuration file that the features read.
func (l List) Settings() (all []config.Settings) {
	for _, f := range l {
		if f.Settings.Key != "" {
			all = append(all, f.Settings)
		}
	}
	return all
}
