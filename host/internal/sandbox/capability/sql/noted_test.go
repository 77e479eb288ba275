package sql

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// Drivers differ in spaces, in formats, and in whether values stand in the text. Their calls are the same.
func TestCallsOfDrivers(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("CREATE TABLE orders (name text, total int)")
	r := b.start(true)
	r.taped = true
	g := r.connect()
	g.value("INSERT INTO orders (name, total) VALUES ($1, $2) RETURNING total", "it's", 70)
	g.value("INSERT INTO orders(name,total)\n VALUES($2,$1) RETURNING total; -- swapped", 70, "it's")
	g.value("INSERT INTO orders (name, total) VALUES ($1, $2) RETURNING total", pgx.QueryExecModeSimpleProtocol, "it's", 70)
	n := 0
	for _, c := range r.calls {
		if c.Name != executeOp.Name {
			continue
		}
		n++
		const want = `INSERT INTO orders(name, total) VALUES ($1, $2) RETURNING total {"name":"it's","total":"70"}`
		if got := fmt.Sprintf("%s %s", c.Target, c.Body); got != want || !strings.Contains(string(c.Answer.Body), `"$rows":[{"total":70}]`) {
			t.Errorf("the recorded call is %s with the answer %s, want %s with a total of 70", got, c.Answer.Body, want)
		}
	}
	if n != 3 {
		t.Errorf("%d calls", n)
	}
}

// Each value of a column stands under a key that has the column's name.
func TestValuesCanBeRedacted(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("CREATE TABLE u (id int CHECK (id > 0), card text UNIQUE)")
	r := b.start(true)
	r.taped = true
	g := r.connect()
	for _, text := range []string{"INSERT INTO u (id, card) SELECT * FROM unnest('{1}'::int[], '{41}'::text[])", "TABLE u",
		"INSERT INTO u (id, card) VALUES (2, '41')", "UPDATE u SET card = CASE WHEN id = 1 THEN '41' END", "UPDATE u SET (id, card) = (1, '41')",
		"SELECT FROM u WHERE card::text LIKE '41' AND upper(card) = upper('41') AND card NOT IN ('41', '41') AND card = coalesce('41', card)",
		"UPDATE u SET id = 0", "COPY (SELECT card FROM u) TO STDOUT"} {
		g.try(text)
	}
	named := regexp.MustCompile(`"(card|[^"]*\[card\][^"]*)":("[^"]*"|\[[^\]]*\])|"\$columns":\[.*?\]|"\$error":\[.*?\]`)
	for _, c := range r.calls {
		if rest := named.ReplaceAllString(fmt.Sprintf("%s %s %s", c.Target, c.Body, c.Answer.Body), ""); strings.Contains(rest, "41") {
			t.Errorf("without its named values a recorded call is %s, want no 41 in it", rest)
		}
	}
}

// A replay's driver can read what `redact` has left of a value, and a new write goes through.
func TestReplayOfWhatIsNotThere(t *testing.T) {
	const columns = `"$columns":["1184,8,-1,0,0,a","2950,16,-1,0,0,b","1007,-1,-1,0,0,c","3802,-1,-1,0,0,d","25,-1,-1,0,0,e,f","1700,-1,-1,0,0,g"]`
	r := newRun(t, grantFor(true))
	r.taped, r.replay = true, []capability.Call{
		{Name: describeOp.Name, Target: "TABLE x", Answer: &capability.Answer{Body: []byte("{" + columns + "}")}},
		{Name: executeOp.Name, Target: "TABLE x", Answer: &capability.Answer{Body: []byte(`{"$tag":"SELECT 1",` + columns +
			`,"$rows":[{"a":"redacted","b":"redacted","c":{},"d":"redacted","e,f":"redacted","g":0}]}`)}},
	}
	g := r.connect()
	rows, _ := g.Query(background, "TABLE x")
	got, err := pgx.CollectOneRow(rows, pgx.RowToMap)
	if err != nil || got["e,f"] != "redacted" || len(got) != 6 {
		t.Errorf(`reading the redacted row = %v, %v, want 6 columns, and "redacted" in the column "e,f"`, got, err)
	}
	if tag, err := g.Exec(background, "UPDATE x SET a = $1", 1); err != nil || tag.RowsAffected() != 1 {
		t.Errorf("a new write: %v, %v", tag, err)
	}
	if code := g.try("SELECT a FROM x"); code != codeNoData {
		t.Errorf("a new query: %q", code)
	}
}
