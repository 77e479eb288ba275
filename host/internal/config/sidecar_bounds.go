package config

import (
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// This file has the bounds of a sidecar that hold in every plan. They refuse only new sidecars, and ResolveInPlan does not apply them:
// a handler that was deployed before a bound existed needs its whole lists, above all the names to redact.

// listBounds has the most entries of each list or table, and the most bytes of an entry or its name. Reading the sidecar already
// bounds limits and http.allow.
var listBounds = map[string]struct{ entries, bytes int }{
	redact:          {100, 128},
	"send":          {100, 512},
	"config":        {256, 256},
	randomAtStart:   {100, 256},
	preparePackages: {100, 256},
}

// CheckNewInPlan returns an *Error if a new sidecar is wrong, exceeds a bound, or asks for more than its plan allows.
func CheckNewInPlan(c *Config, plan, job string, sidecar []byte) error {
	file := &reader{file: job + ".toml", noEnv: true}
	if root, ok := file.decode(sidecar); ok {
		for _, n := range root.children() {
			checkBounds(n)
		}
	}
	if err := file.result(); err != nil { // this comes first, because long lists are slow to resolve
		return err
	}
	_, excess, err := c.ResolveInPlan(plan, job, sidecar)
	if len(excess) > 0 {
		return &Error{Issues: excess}
	}
	return err
}

// checkBounds leaves a value of the wrong type to ResolveInPlan.
func checkBounds(n Node) {
	if n.Name() == "limits" {
		refuseKeys(n)
	}
	maximum, bounded := listBounds[n.Name()]
	if !bounded {
		return
	}
	var entries []string
	switch v := n.Value.(type) {
	case []any:
		for _, entry := range v {
			text, _ := entry.(string)
			entries = append(entries, text)
		}
	case map[string]any:
		entries = slices.Sorted(maps.Keys(v))
	}
	if len(entries) > maximum.entries {
		n.Fail("has %d entries, and a handler of a plan can have %d", len(entries), maximum.entries)
	}
	if long := slices.IndexFunc(entries, func(s string) bool { return len(s) > maximum.bytes }); long >= 0 {
		n.Fail("has the name %.40q... of %d bytes, and a handler of a plan can have %d", entries[long], len(entries[long]), maximum.bytes)
	}
}

// refuseKeys refuses limits with a key. Each value of a key leaves an entry in the bucket that the limits of all customers share.
func refuseKeys(n Node) {
	var own []limit.Limit
	if sharedLimits(&own)(n); slices.ContainsFunc(own, func(l limit.Limit) bool { return l.Key != "" }) {
		n.Fail("cannot have a key in a handler of a plan, because each value would take room that all customers share; remove key")
	}
}
