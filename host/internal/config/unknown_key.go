package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
)

// remedyForUnknown says what the author of a key that is not among known has probably meant.
func (n Node) remedyForUnknown(known Fields) string {
	near := Nearest(n.Name(), slices.Sorted(maps.Keys(known)))
	table, isTable := n.Value.(map[string]any)
	if isTable && len(n.path) == 3 && n.path[0] == "handlers" {
		if job := dottedJob(n.path[1:], table, known); job != "" {
			remedy := fmt.Sprintf("if the job is %s, write its name in quotes: [%s]", job, toml.Key{"handlers", job})
			if near != "" { // it may also be a misspelt table of the handler
				remedy += "; or did you mean " + near + "?"
			}
			return remedy
		}
	}
	if _, isTop := n.top[n.Name()]; isTop && !isTable && len(n.path) > 1 {
		if near != "" {
			return "did you mean " + near + "? If it is the top-level key, move it above all tables"
		}
		return "it is a top-level key, so move it above all tables"
	}
	return didYouMean(n.Name(), known)
}

// dottedJob returns the job whose name TOML has split at its dots, or "" if the table does not have the settings of a handler.
func dottedJob(name []string, table map[string]any, known Fields) string {
	for _, key := range slices.Sorted(maps.Keys(table)) {
		if known[key] != nil {
			return strings.Join(name, ".")
		}
		if inner, ok := table[key].(map[string]any); ok {
			return dottedJob(append(slices.Clone(name), key), inner, known)
		}
	}
	return ""
}
