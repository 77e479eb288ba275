package config

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
)

// This file reads a project's configuration, which has the settings of handlers, but no broker and no queue. export.go writes one.

// Purpose says what a file with the name of a configuration is for.
type Purpose int

// The purposes.
const (
	OfOthers  Purpose = iota // it belongs to another program, or lacks its broker
	OfHost                   // it has a broker, or cannot be read and may have one
	OfProject                // it has only the settings of handlers
)

// PurposeOf reads a file without checking its values.
func PurposeOf(file string) Purpose {
	text, err := readFile(file)
	if err != nil {
		return OfHost
	}
	root, ok := (&reader{}).decode(text)
	if !ok {
		text, err := saved.Lines(text)
		if bytes.Contains(text, []byte("brokers")) || (err != nil && !errors.Is(err, saved.ErrNotUTF8)) {
			return OfHost
		}
		return OfOthers
	}
	keys := tableOf(root.Value)
	if keys["brokers"] != nil {
		return OfHost
	}
	own := []string{"handlers", "limits", "plans", "trust_sidecars"}
	for _, k := range builtin.All {
		if k.Resources != nil {
			own = append(own, k.Resources.Table)
		}
	}
	for key := range keys {
		if !slices.Contains(own, key) {
			return OfOthers
		}
	}
	jobs := slices.Collect(maps.Values(tableOf(keys["handlers"])))
	if len(jobs) == 0 || slices.ContainsFunc(jobs, isForeign) {
		return OfOthers
	}
	return OfProject
}

// isForeign reports whether a value below [handlers] has nothing in common with the settings of a job.
func isForeign(value any) bool {
	table, known := tableOf(value), handlerFields(new(Handler))
	for key := range table {
		if known[key] != nil {
			return false
		}
	}
	return table == nil || len(table) > 0
}

// tableOf returns nil unless a value of a document is a table.
func tableOf(v any) map[string]any {
	table, _ := v.(map[string]any)
	return table
}

// LoadForAuthor is LoadOffline for a command that runs a handler without a broker. It also accepts a project's configuration.
func LoadForAuthor(file string, kinds []*drivers.Kind, features []Settings, envDirs ...string) (*Config, error) {
	return load(file, kinds, features, envDirs, &part{kinds: kinds, features: features, envDirs: envDirs, brokerless: true})
}

// IsProject reports whether a configuration is a project's.
func IsProject(c *Config) bool {
	return c.part != nil && c.part.brokerless && len(c.Brokers)+len(c.Queues) == 0
}

func (c *Config) checkProject(root Node) {
	if len(c.Plans) > 1 {
		root.Key("plans").Fail("has %d plans, but a project's handlers share one; give each plan a folder of its own", len(c.Plans))
	}
	c.checkDurable(root)
}

// planOfProject returns the plan within which all handlers of a project run, or "".
func (c *Config) planOfProject() string {
	if IsProject(c) {
		for plan := range c.Plans {
			return plan
		}
	}
	return ""
}

// SidecarFor is ParseSidecar with the rights that a configuration gives to sidecars.
func SidecarFor(c *Config, file string, data []byte) (*Sidecar, error) {
	if c.planOfProject() != "" {
		return &Sidecar{File: file, inPlan: data}, nil
	}
	return ParseSidecar(file, data, c.TrustSidecars)
}

// resolveInProject is Resolve for a project with a plan. The job's table then only stands for the secrets of its deploys.
func (c *Config) resolveInProject(plan, job string, s *Sidecar) (Resolved, error) {
	var text []byte
	if s != nil {
		text = s.inPlan
	}
	bare := *c
	bare.Handlers = nil
	r, excess, err := bare.ResolveInPlan(plan, job, text)
	r.Handler.Secrets = c.Handlers[job].Secrets
	r.Warnings = append(r.Warnings, excess...)
	for _, key := range slices.Sorted(maps.Keys(c.Handlers[job].given)) {
		if key != "secrets" {
			r.Warnings = append(r.Warnings, Issue{File: c.File, Key: "handlers." + job + "." + key,
				Text: "is ignored, because the handler belongs to plan " + plan + "; set it in the sidecar"})
		}
	}
	return r, err
}
