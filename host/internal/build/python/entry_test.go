package python

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A task's name includes its package.
func TestPlaceOfTasks(t *testing.T) {
	dir := t.TempDir()
	for source, inPackage := range map[string]bool{
		"\ufefffrom celery import shared_task\r\n":                         true,
		"from celery import shared_task\n@shared_task\ndef handle(): pass": true,
		"'''Tasks that\nhandle orders.'''\nimport celery # to handle them": true,
		"import celery\ndef handle(m): pass":                               false,
	} {
		file := filepath.Join(dir, "__init__.py")
		if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, script, err := importRoot(file); err != nil || strings.Contains(script, "/") != inPackage {
			t.Errorf("importRoot() of %q = %s, %v; want a path inside a package: %t", source, script, err, inPackage)
		}
	}
}
