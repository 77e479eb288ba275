package mask

import (
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var testMask = Mask{Key: []byte("key"), IsName: func(word string) bool { return word == "acme-1" }}

func TestJSON(t *testing.T) {
	const own = `"see config.toml under [plans.x]; /etc/app.js at 10.0.0.1:80 on host web-12"`
	for _, c := range [][2]string{ // an answer, and what a customer gets if that differs
		{`{"n":12345678901234567890,"payload":` + own + `,"sends":[{"worker":"web-12"}],"state":"ready"}`},
		{`{"error":` + own + `,"id":"/a/b","log":` + own + `}`},
		{`{"log":[{"level":"info","text":` + own + `}],"summaries":{"file":` + own + `}}`},
		{`{"id":"1","kind":"failing","text":` + own + `}`},
		{`{"error":{"text":"the API has no GET /v1/x; no message \"/a/config.toml\"; https://10.0.0.1 at handler.js:20"}}`},
		{`{"cut_short":[{"host":"web-12"}],"hosts":[{"address":"10.0.0.1:7070","worker":"web-12"}],"workers":["web-12"]}`,
			`{"cut_short":[{"host":"ALIAS"}],"hosts":[{"address":"","worker":"ALIAS"}],"workers":["ALIAS"]}`},
		{`{"silent":["web-12","web-12 (disk full)","broker b: down"]}`, `{"silent":["ALIAS","ALIAS","the reasons need a token without a limit"]}`},
		{`{"missing":["runs of acme-1 from 2027-01-02 are gone: web-12"]}`, `{"missing":["runs of acme-1 from 2027-01-02 are gone: ALIAS"]}`},
		{`{"why":"runs may be missing, because their host is gone: web-12"}`, `{"why":"runs may be missing, because their host is gone: ALIAS"}`},
		{`{"file":"/etc/config.toml","findings":["the broker may lose data"]}`, `{"file":"","findings":[]}`},
		{`{"broker":"b","error":"LOADING"}`, `{"broker":"b","error":"` + outage + `"}`},
		{`{"new":"hosts web-12 and web-12: open /var/lib/x: dial tcp db.internal:5432, db://u@r:1/0 or [::1]:80"}`,
			`{"new":"hosts ALIAS and ALIAS: open [hidden]: dial tcp [address], [hidden] or [hidden]"}`},
		{`{"id":"1","kind":"handler","text":"open /data/x: gone"}`, `{"id":"1","kind":"handler","text":"open [hidden]: gone"}`},
		{`{"id":"1","error":"no database; in config.toml, add sql = \"NAME\" to its [handlers.JOB] at f"}`, `{"error":"no database at f","id":"1"}`},
		{`{"log":"read tcp 10.0.0.1:5-\u003e8.8.8.8:443: reset, lookup a.example on 8.8.8.8:53, dial tcp 10.0.0.2:6379"}`,
			`{"log":"read tcp 8.8.8.8:443: reset, lookup a.example on [address], dial tcp [address]"}`},
		{`{"why":"full; send later, or raise waiting under [plans.x.customer]"}`, `{"why":"full; send later"}`},
		{`{"why":"too large; raise payload under [handlers.JOB]; raise max under [results]"}`, `{"why":"too large; raise payload in the sidecar"}`},
		{`{"why":"this host's configuration has no [plans.x]; add it"}`, `{"why":"the service is not set up for that"}`},
		{`{"why":"/data/a: an instance cannot start: /app/a.js"}`, `{"why":"[hidden]: an instance cannot start: /app/a.js"}`},
	} {
		want := c[0]
		if c[1] != "" {
			want = strings.ReplaceAll(c[1], "ALIAS", testMask.alias("web-12"))
		}
		if got, err := testMask.JSON([]byte(c[0])); err != nil || string(got) != want+"\n" {
			t.Errorf("JSON(%s) =\n%s%v, want\n%s", c[0], got, err, want)
		}
	}
	if got, err := testMask.JSON([]byte(`{"worker":"web-12"`)); err == nil {
		t.Errorf("a part of an answer gave %s, want an error", got)
	}
}

func TestAliasDependsOnNameAndKey(t *testing.T) {
	if a := testMask.alias("web-12"); a == testMask.alias("web-13") || a == (Mask{Key: []byte("other")}).alias("web-12") {
		t.Errorf("the alias %s stands for other names or keys too", a)
	}
}

func TestOutageKeepsOnlyTheCode(t *testing.T) {
	got, err := Outage([]byte(`{"error":{"code":"closed","text":"db.internal is away"}}`))
	if want := `{"error":{"code":"closed","text":"` + outage + `"}}` + "\n"; err != nil || string(got) != want {
		t.Errorf("Outage() = %s, %v, want %s", got, err, want)
	}
}
