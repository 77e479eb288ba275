package samples

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

// This file names the headers and fields in which a warm run differs from a cold one. Their values may be secret.

// otherParts names the parts in which a cold and a warm effect differ, or returns "". It has each effect with two seeds, and passes
// over a part that is random in both. It names several, because the first is often only a signature of the others.
func otherParts(cold, warm [2]effect) string {
	const maxShown, maxName = 3, 80
	c := [2]map[string]string{cold[0].parts(), cold[1].parts()}
	w := [2]map[string]string{warm[0].parts(), warm[1].parts()}
	all := maps.Clone(c[1])
	maps.Copy(all, w[1])
	var names []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if c[1][name] != w[1][name] && (c[0][name] == c[1][name] || w[0][name] == w[1][name]) && len(names) < maxShown {
			names = append(names, "its "+drivers.Abridge(name, maxName))
		}
	}
	if names == nil {
		return ""
	}
	return " in " + strings.Join(names, " and ")
}

// parts returns the values of the headers, and of the fields of a body in JSON or of a form.
func (e effect) parts() map[string]string {
	parts := map[string]string{}
	for line := range strings.Lines(e.header) {
		name, value, _ := strings.Cut(line, ": ")
		parts["header "+name] += value
	}
	isJSON := false
	for lines := json.NewDecoder(strings.NewReader(e.body)); ; isJSON = true { // some services take several documents
		var document any
		if lines.UseNumber(); lines.Decode(&document) != nil {
			break
		}
		addFields(parts, "", document)
	}
	if form, err := url.ParseQuery(e.body); !isJSON && err == nil && strings.Contains(e.body, "=") && !strings.ContainsAny(e.body, " \n") {
		for name, values := range form {
			parts["field "+name] = fmt.Sprint(values)
		}
	}
	return parts
}

// addFields adds the values of a JSON document under their paths. The items of an array share one path.
func addFields(parts map[string]string, path string, value any) {
	const maxPath = 200
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			addFields(parts, drivers.Abridge(strings.TrimPrefix(path+"."+name, "."), maxPath), field)
		}
	case []any:
		for _, item := range value {
			addFields(parts, path, item)
		}
	default:
		if path != "" {
			parts["field "+path] += fmt.Sprintln(value)
		}
	}
}
