package engine_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A record has a body that ends soon. For one that does not end, the run gives up its record and goes on.
func TestRecordOfASlowBody(t *testing.T) {
	url, client := loopbackClient(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/stated" {
			w.Header().Set("Content-Length", "1000000")
		}
		io.WriteString(w, "first")
		w.(http.Flusher).Flush()
		if r.URL.Path != "/ends" {
			<-r.Context().Done()
		}
	})
	script := sdk.JavaScript("h.js", []byte(`export default async (m) => String((await fetch(m.text)).status)`))
	m := started(t, cachingEngine(t, engine.Options{}), script, engine.Config{HTTP: client, Origin: engine.NewOrigin()})
	for _, path := range []string{"/ends", "/drips", "/stated"} {
		record := new(engine.Record)
		r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(url + path), Record: record}})
		if string(r.Output) != "200" {
			t.Errorf("%s: the run ended with %+v, want the status 200", path, r.End)
		}
		whole := len(record.Calls) == 1 && string(record.Calls[0].Answer.Body) == "first"
		if ends := path == "/ends"; whole != ends || strings.Contains(record.Incomplete, "too slow") == ends {
			t.Errorf("%s: the record has the body: %t; it is incomplete because %q", path, whole, record.Incomplete)
		}
	}
}
