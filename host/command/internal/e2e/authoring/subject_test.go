package authoring_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func TestSubjectWithoutABroker(t *testing.T) {
	t.Parallel()
	for file, script := range map[string]string{
		"h.js": "export default (m) => `<${m.subject}>`",
		"h.py": "def handle(m): return f'<{m.subject}>'",
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			s := sitetest.New(t, sitetest.Quiet)
			s.Write(file, script)
			s.Must("build", file)
			s.Says("invoke h.wasm --subject orders.eu.paid", 0, "<orders.eu.paid>")
			s.Write("dead.json", `{"id": "1", "job": "eu.paid", "subject": "orders.eu.paid", "payload": ""}`)
			s.Says("invoke h.wasm --dead-letter dead.json", 0, "<orders.eu.paid>")
			if err := os.Mkdir(filepath.Join(s.Dir, "payloads"), 0o700); err != nil {
				t.Fatal(err)
			}
			s.Write("payloads/a.txt", "a")
			s.Write("payloads/b.txt", "b")
			s.Write("payloads/expected.json", `{"a.txt": {"subject": "refund", "result": "<refund>"}, "b.txt": {"result": "<h>"}}`)
			s.Says("test h.wasm --warm", 0, "a warm image from 2 samples")
			s.Says("invoke h.wasm --job named", 0, "<named>")
		})
	}
}
