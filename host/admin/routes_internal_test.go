package admin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// onlyMetrics is enough of a Host to list the routes.
type onlyMetrics struct{ Host }

func (onlyMetrics) Metrics() http.Handler { return http.NotFoundHandler() }

func allRoutes() []route { return (&Server{host: onlyMetrics{}}).routes() }

// packageSource returns the source of the server and of the features' routes.
func packageSource(t *testing.T) string {
	var files []string
	for _, pattern := range []string{"*.go", "../internal/*/*/*.go", "../internal/*/*/*/*.go"} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, found...)
	}
	var all strings.Builder
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(file, "_test.go") && (filepath.Dir(file) == "." || bytes.Contains(text, []byte("*api.Request"))) {
			all.Write(text)
		}
	}
	return all.String()
}

func TestEveryRouteDeclaresItsRoles(t *testing.T) {
	for _, rt := range allRoutes() {
		if rt.Roles == 0 || rt.Reach == 0 {
			t.Errorf("%s lacks its roles or its reach", rt.Pattern)
		}
		signed := rt.Pattern == "POST /webhooks/{webhook}" // it checks a signature in place of a token
		if !strings.HasPrefix(rt.Pattern, "GET ") && !signed && rt.Roles&(api.Read|api.Public) != 0 {
			t.Errorf("%s changes something, but a reader may use it", rt.Pattern)
		}
	}
	if n := strings.Count(packageSource(t), "mux.Handle(") + strings.Count(packageSource(t), "mux.HandleFunc("); n != 1 {
		t.Errorf("%d places register routes, want only the one that reads routes.go", n)
	}
}

func TestOpenAPIHasEveryRoute(t *testing.T) {
	ids, described := map[string]bool{}, map[string]bool{}
	for _, rt := range allRoutes() {
		if rt.Summary == "" || rt.Answer == nil || ids[rt.ID] {
			t.Errorf("%s needs an api.Operation with its own id", rt.Pattern)
		}
		ids[rt.ID] = true
		for name := range strings.FieldsSeq(strings.ReplaceAll(rt.Parameters, "!", "")) {
			if described[name] = true; cmp.Or(rt.Own[name], parameters[name]).In == "" {
				t.Errorf("%s has the unknown parameter %s", rt.Pattern, name)
			}
		}
	}
	if own := (&Server{host: onlyMetrics{}}).ownRoutes(); len(operations) != len(own) {
		t.Errorf("there are %d operations for %d routes", len(operations), len(own))
	}
	for _, match := range regexp.MustCompile(`(?:\bq|query|Query\(\))\.Get\("(\w+)"\)`).FindAllStringSubmatch(packageSource(t), -1) {
		if !described[match[1]] {
			t.Errorf("a route reads ?%s=, which no api.Operation has", match[1])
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
		properties := newSchemas(nil).ofStruct(v.Type())["properties"].(object)
		for name := range fields {
			if properties[name] == nil {
				t.Errorf("ownJSON lacks the field %s of %s", name, v.Type())
			}
		}
	}
}
