// Package names answers Go's resolver in a module: with the host's lookups, and for the packages that listen in the
// in-memory network.
package names
