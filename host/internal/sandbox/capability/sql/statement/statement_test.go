package statement

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestSplit(t *testing.T) {
	for _, want := range [][]string{
		{"a", " b"},
		{`SELECT E'\';', 'a'';', e'\\'`, ` ";"";"`},
		{`SELECT '\'`, " b"},
		{"SELECT $a$;$$;$a$, $$;$$, a$b$", " $1"},
		{"/* ; /* ; */ ; */ a -- ;\r", "b/**/"},
		{"SELECT 1 +--;\n2", "b"},
		{"CREATE RULE r AS ON INSERT TO t DO (a; b)", "c"},
		{"CREATE FUNCTION f() BEGIN ATOMIC SELECT CASE WHEN a THEN b END; c; END", "END"},
		{"BEGIN", "SELECT begin atomic", "END"},
		{"a", "'no end; b"},
		{"a", "/* no end; b"},
	} {
		text := ";" + strings.Join(want, ";")
		if got, _ := Split(text, 10); !slices.Equal(got, want) {
			t.Errorf("Split(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestKinds(t *testing.T) {
	for text, want := range map[string]Kind{
		" ; -- x": Empty, "begin": Begin, "START TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY DEFERRABLE;": Begin, "BEGIN x": Garbled,
		";/**/End Work": Commit, "COMMIT AND NO CHAIN": Commit, "COMMIT; SELECT": Garbled, "ABORT": Rollback, "ROLLBACK WORK TO a": RollbackTo,
		"ROLLBACK PREPARED 'a'": TwoPhase, "PREPARE TRANSACTION 'a'": TwoPhase, "PREPARE transaction AS SELECT": Plain,
		"SET LOCAL a.b TO 1": SetLocal, "SET SESSION a = 1": Set, "SET SESSION AUTHORIZATION a": Set, "RESET ALL": Set, "SET CONSTRAINTS ALL DEFERRED": Plain,
		"SET TRANSACTION READ ONLY": SetTransaction, "SET TRANSACTION SNAPSHOT 'a'": Plain, `"COMMIT"`: Plain, "committed": Plain,
		"COPY t (a) FROM stdin": CopyIn, "COPY t FROM 'stdin'": Plain, "COPY (SELECT * FROM stdin) TO STDOUT": Plain,
	} {
		if got := Parse(text).Kind; got != want {
			t.Errorf("%s: %v, want %v", text, got, want)
		}
	}
}

func TestReads(t *testing.T) {
	for text, want := range map[string]bool{
		"(SELECT count(*) FROM t WHERE a IN (1))": true, "WITH a AS (SELECT 'update') TABLE a": true, "SHOW a": true,
		"SELECT * FROM t FOR UPDATE": false, "SELECT * FROM t FOR KEY SHARE": false, "WITH a AS (DELETE FROM t) SELECT": false,
		"SELECT a INTO b FROM t": false, "SELECT charge(1)": false, "SELECT cache.set(1)": false, "SELECT pg_catalog.count(t.a), max(b)": true, "SELECT nextval('s')": false, "EXPLAIN ANALYZE SELECT": false,
	} {
		if got := Parse(text).Reads; got != want {
			t.Errorf("Parse(%q).Reads = %t, want %t", text, got, want)
		}
	}
}

func TestEffects(t *testing.T) {
	for source, want := range map[string]string{
		"BEGIN UPDATE t SET a = 1; EXECUTE 'UPDATE t' || ' SET b = 1'; SET CONSTRAINTS ALL DEFERRED; END":   "map[] map[] map[]",
		"IF a THEN SET TIME ZONE 'UTC'; ELSE SET LOCAL ROLE b; END IF":                                      "map[timezone:true] map[role:true] map[]",
		"EXECUTE format('SET app.%I = 1', a); PERFORM set_config('A.b', c, d)":                              "map[:true a.b:true] map[a.b:true] map[]",
		`CREATE TEMP TABLE "A" (n int) ON COMMIT DROP; CREATE TABLE pg_temp.b AS SELECT; CREATE TABLE c ()`: "map[] map[] map[A:4 b:1]",
		"EXECUTE format('CREATE TEMP TABLE a_%s () ON COMMIT DELETE ROWS', b)":                              "map[] map[] map[:2]",
		"q := 'CREATE TEMP TABLE a ()'; q := q || ' ON COMMIT DROP'":                                        "map[] map[] map[a:5]",
	} {
		e := EffectsOf(source)
		if got := fmt.Sprint(e.Session, e.Local, e.Tables); got != want {
			t.Errorf("%s: %s, want %s", source, got, want)
		}
	}
}

func TestShape(t *testing.T) {
	for text, want := range map[string]string{
		`insert into t ( a,"B" ) values ('x''y'::text, f($1, 2)), (1.5e-3, $q$'$q$) on conflict (a) do update set c = 3`: `` +
			`insert into t(a, "B") values ($1::text, f($2, $3)), ($4, $5) on conflict (a) do update set c = $6 a=x'y B=$1 B=2 a=1.5e-3 B=' c=3`,
		"SELECT t . a FROM t WHERE t.b=-1 AND c IN ($2,E'\\\\') LIMIT 5;": `SELECT t.a FROM t WHERE t.b = - $1 AND c IN ($2, $3) LIMIT $4 b=1 c=$2 c=\ =5`,
		"start transaction /* x */":                                       "BEGIN",
	} {
		var values string
		got := Parse(text).Shape(func(v Value) {
			if values += " " + v.Column + "=" + v.Constant; v.Param > 0 {
				values += fmt.Sprint("$", v.Param)
			}
		})
		if got+values != want {
			t.Errorf("%s:\n%s\nwant\n%s", text, got+values, want)
		}
	}
}

func FuzzLexer(f *testing.F) {
	for _, text := range []string{`SELECT E'\';', $a$;$a$, U&"a", 1.e+5 /* /* */ */; COMMIT`, "SELECT set_config('a', $1::text, f((1), 2))",
		"CREATE f BEGIN ATOMIC CASE END; END; SET LOCAL a.b", "INSERT INTO t (a) VALUES ([1], $99999999999999999999)", "$", "u&", "e'\\"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		all, _ := Split(text, len(text))
		rest := text
		for _, one := range all {
			_, after, found := strings.Cut(rest, one)
			again, _ := Split(one, len(one))
			if rest = after; !found || !slices.Equal(again, []string{one}) {
				t.Errorf("%q is no statement of the text; it splits into %q", one, again)
			}
			st := Parse(one)
			if spaced := Parse("/* */\n" + one); st.Kind == Empty || spaced.Kind != st.Kind || spaced.Shape(nil) != st.Shape(func(Value) {}) {
				t.Errorf("%q is %+v, and behind a comment %+v", one, st, spaced)
			}
			st.Names()
			EffectsOf(one)
		}
	})
}

// There are more statements than places, so some share one.
func TestRecall(t *testing.T) {
	for n := range 2 * len(recent) {
		text := fmt.Sprintf("SELECT  a%d, 'b', $1", n)
		st := Recall(text)
		if st != Recall(text) {
			t.Fatalf("%s was not kept", text)
		}
		values := 0
		st.Shape(func(Value) { values++ })
		if want := fmt.Sprintf("SELECT a%d, $1, $2", n); st.Shape(nil) != want || values != 2 {
			t.Fatalf("%s has the shape %s and %d values", text, st.Shape(nil), values)
		}
	}
	for _, text := range []string{"SELECT 'a'", "SELECT $1" + strings.Repeat(" ", maxRecent)} {
		if first := Recall(text); first == Recall(text) {
			t.Errorf("%.20s was kept", text)
		}
	}
}
