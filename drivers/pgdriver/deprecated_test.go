package pgdriver

import (
	"strings"
	"testing"
)

func TestMigrationsOfSchema(t *testing.T) {
	for schema, want := range map[string]string{"": `"guesthand".messages`, "jobs": `"jobs".messages`} {
		ms, err := Migrations(schema)
		if err != nil || len(ms) != SchemaVersion() || !strings.Contains(ms[0].SQL, want) {
			t.Errorf("schema %q: %v, %v; want all steps, with %s in the first", schema, ms, err, want)
		}
	}
	if _, err := Migrations("a b"); err == nil {
		t.Error("a schema with a space was accepted")
	}
}
