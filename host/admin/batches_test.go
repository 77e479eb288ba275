package admin_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// A wrong selection is refused, because it could mean all dead letters.
func TestWrongBatches(t *testing.T) {
	address, _, _ := serve(t, &fake{}, "")
	for body, status := range map[string]int{
		`{"verb":"drop","queue":"q","cause":"c","wait":"15s"}`: http.StatusOK,
		`{"verb":"drop","queue":"q","couse":"c"}`:              http.StatusBadRequest,
		`{"verb":"drop","queue":"q","wait":"soon"}`:            http.StatusBadRequest,
		`{"verb":"drop","queue":"q","wait":"-1s"}`:             http.StatusBadRequest,
	} {
		if got, answer := request(t, http.MethodPost, "http://"+address+"/v1/batches", body, nil); got != status {
			t.Errorf("%s: status %d, want %d: %s", body, got, status, answer)
		}
	}
}

// The letters of a batch are lines of JSON. A queue's letters can be filtered by cause.
func TestLettersOfACause(t *testing.T) {
	f := &fake{letters: []drivers.DeadLetter{{Entry: "1", Reason: "no stock for 1"}, {Entry: "2", Reason: "no order"},
		{Entry: "3", Reason: "no stock for 3"}}}
	address, _, _ := serve(t, f, "")
	get := func(path string) string {
		t.Helper()
		status, answer := request(t, http.MethodGet, "http://"+address+path, "", nil)
		if status != http.StatusOK {
			t.Fatalf("%s: status %d, %s", path, status, answer)
		}
		return answer
	}
	if lines := strings.Split(strings.TrimSpace(get("/v1/batches/b/letters")), "\n"); len(lines) != 3 || !json.Valid([]byte(lines[2])) {
		t.Errorf("%q", lines)
	}
	var found struct{ Items []drivers.DeadLetter }
	if err := json.Unmarshal([]byte(get("/v1/queues/q/dead?cause="+causes.Of(f.letters[0]))), &found); err != nil {
		t.Fatal(err)
	}
	if len(found.Items) != 2 || found.Items[0].Entry != "1" || found.Items[1].Entry != "3" {
		t.Errorf("%+v", found.Items)
	}
}
