package sending_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// schema is the part of JSON Schema that the document uses.
type schema struct {
	Ref                         string `json:"$ref"`
	Type                        string
	AnyOf                       []*schema
	Items, AdditionalProperties *schema
	Properties                  map[string]*schema
	Required                    []string
}

type operation struct {
	Roles     []string `json:"x-roles"`
	Responses map[string]*struct {
		Content map[string]struct{ Schema *schema }
	}
}

// document is a host's OpenAPI document.
type document struct {
	Paths      map[string]map[string]operation
	Components struct{ Schemas map[string]*schema }

	routes     http.ServeMux
	operations map[string]operation // by pattern
	untried    map[string]operation
}

func (g guarded) document() *document {
	d := &document{operations: map[string]operation{}}
	_, text := g.ask("admin", "GET /v1/openapi.json")
	check(g.T, json.Unmarshal([]byte(text), d))
	for path, methods := range d.Paths {
		for method, op := range methods {
			pattern := strings.ToUpper(method) + " " + path
			d.routes.Handle(pattern, http.NotFoundHandler())
			d.operations[pattern] = op
		}
	}
	d.untried = maps.Clone(d.operations)
	return d
}

var pathParameter = regexp.MustCompile(`\{\w+\}`)

// guessed returns a request for a route that no table lists, with one name for the queue, and another for all else.
func guessed(pattern, queue, name string) string {
	request := pathParameter.ReplaceAllString(strings.ReplaceAll(pattern, "{queue}", queue), name)
	return request + "?queue=" + queue + "&job=" + name
}

// expectDescribed fails the test if an answer in JSON differs from its description.
func (d *document) expectDescribed(t *testing.T, request string, status int, answer string) {
	t.Helper()
	words := strings.Fields(request)
	_, pattern := d.routes.Handler(httptest.NewRequest(words[0], words[1], nil))
	delete(d.untried, pattern)
	responses := d.operations[pattern].Responses
	response := cmp.Or(responses[strconv.Itoa(status)], responses["default"])
	if response == nil {
		t.Fatalf("the document lacks %s", request)
	}
	content, isJSON := response.Content["application/json"]
	if !isJSON {
		return
	}
	var value any
	check(t, json.Unmarshal([]byte(answer), &value))
	if err := d.validate(content.Schema, value); err != nil {
		t.Errorf("%s with status %d differs from the document: %v", request, status, err)
	}
}

// validate is stricter than JSON Schema: it refuses fields that are not described.
func (d *document) validate(s *schema, value any) (err error) {
	switch {
	case s == nil:
		return fmt.Errorf("%v is not described", value)
	case s.Ref != "":
		return d.validate(d.Components.Schemas[path.Base(s.Ref)], value)
	case s.Type == "":
		for _, one := range slices.Backward(s.AnyOf) {
			if err = d.validate(one, value); err == nil {
				break
			}
		}
		return err
	}
	goTypes := map[string]any{"null": nil, "string": "", "boolean": false, "integer": 0.0, "number": 0.0, "array": []any{}, "object": map[string]any{}}
	if fmt.Sprintf("%T", value) != fmt.Sprintf("%T", goTypes[s.Type]) {
		return fmt.Errorf("%v is not of type %s", value, s.Type)
	}
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			err = cmp.Or(err, d.validate(s.Items, item))
		}
	case map[string]any:
		err = d.validateFields(s, v)
	}
	return err
}

func (d *document) validateFields(s *schema, fields map[string]any) error {
	for _, name := range s.Required {
		if _, there := fields[name]; !there {
			return fmt.Errorf("%s is missing", name)
		}
	}
	for name, value := range fields {
		if err := d.validate(cmp.Or(s.Properties[name], s.AdditionalProperties), value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}
