package pgdriver

import (
	"fmt"
	"io/fs"
	"reflect"
	"strings"
	"testing"
	"testing/fstest"
	"time"
)

// WithSteps returns the options of another version of guesthand. It knows the steps up to last, and the further
// ones, which are SQL texts by file name.
func WithSteps(t testing.TB, o Options, last int, further map[string]string) Options {
	t.Helper()
	files := fstest.MapFS{}
	names, err := fs.Glob(migrationFiles, "migrations/*")
	if err != nil {
		t.Fatal(err)
	}
	all, err := Options{}.withDefaults().steps()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		sql, err := fs.ReadFile(migrationFiles, name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range all[:last] {
			if m.SQL == inSchema(string(sql), defaultSchema) {
				files[name] = &fstest.MapFile{Data: sql}
			}
		}
	}
	for name, sql := range further {
		files["migrations/"+name] = &fstest.MapFile{Data: []byte(sql)}
	}
	o.files = files
	return o
}

// AsCommand returns the options with which a command opens the driver.
func AsCommand(o Options) Options {
	o.visit = true
	return o
}

// WithPatience returns options with which a migration tries for this long to get its locks.
func WithPatience(o Options, patience time.Duration) Options {
	o.patience = patience
	return o
}

// Statements returns the statement that sets up a session, and the driver's statements by name.
func Statements() (settings string, all map[string]string) {
	all = map[string]string{}
	var collect func(name string, v reflect.Value)
	collect = func(name string, v reflect.Value) {
		switch v.Kind() {
		case reflect.String:
			if !strings.HasPrefix(v.String(), "VACUUM") {
				all[name] = v.String()
			}
		case reflect.Array:
			for i := range v.Len() {
				collect(fmt.Sprint(name, i), v.Index(i))
			}
		case reflect.Struct:
			for i := range v.NumField() {
				if field := v.Type().Field(i).Name; field != "beforeSubqueues" {
					collect(field, v.Field(i))
				}
			}
		}
	}
	collect("", reflect.ValueOf(newStatements(defaultSchema)))
	return Options{}.withDefaults().settingsSQL(false), all
}
