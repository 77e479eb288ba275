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
	c := [2]parts{cold[0].parts(), cold[1].parts()}
	w := [2]parts{warm[0].parts(), warm[1].parts()}
	all := maps.Clone(c[1])
	maps.Copy(all, w[1])
	var names []string
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if strings.HasPrefix(name, "field ") && (c[1][name] == nil || w[1][name] == nil) { // it may be data, such as a token
			continue
		}
		isSteady := slices.Equal(c[0][name], c[1][name]) || slices.Equal(w[0][name], w[1][name])
		if isSteady && !slices.Equal(c[1][name], w[1][name]) && len(names) < maxShown {
			names = append(names, "its "+drivers.Abridge(name, maxName))
		}
	}
	if names == nil {
		return ""
	}
	return " in " + strings.Join(names, " and ")
}

// parts has the values of each header and field.
type parts map[string][]string

func (p parts) add(name, value string) { p[name] = append(p[name], value) }

// parts returns the headers, and the fields of a body in JSON or of a form.
func (e effect) parts() parts {
	p := parts{}
	for line := range strings.Lines(e.header) {
		name, value, _ := strings.Cut(line, ": ")
		p.add("header "+name, value)
	}
	isJSON := false
	documents := json.NewDecoder(strings.NewReader(e.body)) // some services take several
	documents.UseNumber()
	for ; ; isJSON = true {
		var document any
		if documents.Decode(&document) != nil {
			break
		}
		p.addFields("", document)
	}
	if form, err := url.ParseQuery(e.body); !isJSON && err == nil && !strings.ContainsAny(e.body, " \n") {
		for name, values := range form {
			p["field "+name] = values
		}
	}
	return p
}

// addFields adds the values of a JSON document under their paths. The items of an array share one path.
func (p parts) addFields(path string, value any) {
	const maxPath = 200
	shape := ""
	switch value := value.(type) {
	case map[string]any:
		shape = fmt.Sprint(slices.Sorted(maps.Keys(value)))
		for name, field := range value {
			p.addFields(drivers.Abridge(strings.TrimPrefix(path+"."+name, "."), maxPath), field)
		}
	case []any:
		shape = fmt.Sprint(len(value))
		for _, item := range value {
			p.addFields(path, item)
		}
	default:
		shape = fmt.Sprint(value)
	}
	if path != "" {
		p.add("field "+path, shape)
	}
}
