package admin

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/ledger"
)

// onlyMetrics is enough of a Host to list the routes.
type onlyMetrics struct{ Host }

func (onlyMetrics) Metrics() http.Handler { return http.NotFoundHandler() }

func allRoutes() []route { return (&Server{host: onlyMetrics{}}).routes() }

func packageSource(t *testing.T) string {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.go") {
			all.Write(text)
		}
	}
	return all.String()
}

func TestEveryRouteDeclaresItsRoles(t *testing.T) {
	for _, rt := range allRoutes() {
		if rt.roles == 0 || rt.reach == 0 {
			t.Errorf("%s lacks its roles or its reach", rt.pattern)
		}
		if !strings.HasPrefix(rt.pattern, "GET ") && rt.roles&(read|public) != 0 {
			t.Errorf("%s changes something, but a reader may use it", rt.pattern)
		}
	}
	if n := strings.Count(packageSource(t), "mux.Handle(") + strings.Count(packageSource(t), "mux.HandleFunc("); n != 1 {
		t.Errorf("%d places register routes, want only the one that reads routes.go", n)
	}
}

func TestOpenAPIHasEveryRoute(t *testing.T) {
	ids := map[string]bool{}
	for _, rt := range allRoutes() {
		op := operations[rt.pattern]
		if op.summary == "" || op.answer == nil || ids[op.id] {
			t.Errorf("%s needs an entry with its own id in openapi_operations.go", rt.pattern)
		}
		ids[op.id] = true
		for name := range strings.FieldsSeq(strings.ReplaceAll(op.parameters, "!", "")) {
			if _, known := parameters[name]; !known {
				t.Errorf("%s has the unknown parameter %s", rt.pattern, name)
			}
		}
	}
	if len(operations) != len(allRoutes()) {
		t.Errorf("there are %d operations for %d routes", len(operations), len(allRoutes()))
	}
	for _, match := range regexp.MustCompile(`(?:\bq|query|Query\(\))\.Get\("(\w+)"\)`).FindAllStringSubmatch(packageSource(t), -1) {
		if _, known := parameters[match[1]]; !known {
			t.Errorf("a route reads ?%s=, which openapi_operations.go lacks", match[1])
		}
	}
}

func TestOpenAPIKnowsOwnJSON(t *testing.T) {
	binary := []byte{255}
	for _, value := range []any{&ledger.Row{Result: binary}, &drivers.DeadLetter{}, &drivers.DeadLetter{Payload: binary}} {
		v := reflect.ValueOf(value).Elem()
		for _, field := range v.Fields() {
			if field.Kind() == reflect.String {
				field.SetString("not omitted")
			}
		}
		text, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		var fields object
		if err := json.Unmarshal(text, &fields); err != nil {
			t.Fatal(err)
		}
		properties := schemas{}.ofStruct(v.Type())["properties"].(object)
		for name := range fields {
			if properties[name] == nil {
				t.Errorf("ownJSON lacks the field %s of %s", name, v.Type())
			}
		}
	}
}
