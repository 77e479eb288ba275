package causes_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

func failure(digest, payload, format string, args ...any) drivers.DeadLetter {
	l := letter(fmt.Sprintf(format, args...))
	l.Digest, l.Payload = digest, []byte(payload)
	return l
}

// grouped returns the causes, after it has checked that each id selects as many letters as its cause counts.
func grouped(t *testing.T, letters ...drivers.DeadLetter) []causes.Cause {
	t.Helper()
	var g causes.Groups
	for i, l := range letters {
		l.Died = time.Unix(int64(i), 0)
		g.Add(l)
	}
	for _, c := range g.List() {
		selected := slices.DeleteFunc(slices.Clone(letters), func(l drivers.DeadLetter) bool { return !causes.Selects(c.ID, l) })
		checktest.Equal(t, "the letters that the id of "+c.Text+" selects", len(selected), c.Count)
	}
	return g.List()
}

func TestNamesFromTheSourceAreCauses(t *testing.T) {
	for _, format := range []string{
		"TypeError: cannot read property '%s' of undefined", "TypeError: cannot set property '%s' of null",
		"ReferenceError: '%s' is not defined", "KeyError: '%s'", "cannot bill: KeyError: '%s'",
		"AttributeError: 'NoneType' object has no attribute '%s'", "NameError: name '%s' is not defined",
		"UnboundLocalError: cannot access local variable '%s' where it is not associated with a value",
		"TypeError: f() missing 1 required positional argument: '%s'", "missing field `%s`", `Error("missing field ` + "`%s`" + `")`,
	} {
		format += " at f (h.py:%d)"
		all := grouped(t, failure("v1", `{"city" : 1}`, format, "city", 3), failure("v2", `{"note":"a city hall"}`, format, "city", 5),
			failure("v2", "", format, "line2", 6))
		if len(all) != 2 || all[0].Count != 2 || !strings.Contains(all[0].Text, "city") || all[1].Digest != "v2" {
			t.Errorf("%s: the causes are %+v, want city twice, and line2 since v2", format, all)
		}
	}
}

func TestValuesAreNoCauses(t *testing.T) {
	const format = "KeyError: '%s' at f (h.py:3)"
	byHeader := failure("v", "", format, "eve")
	byHeader.Headers = drivers.Header{"User": {"Eve"}}
	for name, letters := range map[string][]drivers.DeadLetter{
		"from the payload": {failure("v", `{"user":"Anna"}`, format, "anna"), failure("v", `["bert@example.com"]`, format, "bert")},
		"from a header":    {byHeader, failure("v", "anna", format, "anna")},
		"no names":         {failure("v", "", format, "a@b"), failure("v", "", format, "two words")},
		"from elsewhere":   {failure("v", "", format, "anna"), failure("v", "", format, "bert"), failure("v", "", format, "eve")},
	} {
		all := grouped(t, letters...)
		const want = "KeyError: … at f (h.py:…)"
		if len(all) != 1 || all[0].Text != want || all[0].ID != causes.ID("q", "orders", want) {
			t.Errorf("%s: the causes are %+v, want only %q", name, all, want)
		}
	}
	var many []drivers.DeadLetter
	for i := range 17 {
		many = append(many, failure("v", "", "KeyError: 'k%d'", i))
	}
	checktest.Equal(t, "the causes of 16 and of 17 names without a line", []int{len(grouped(t, many[:16]...)), len(grouped(t, many...))}, []int{16, 1})
}

// Scripts and ledgers have the ids of families.
func TestFamilySelectsAllItsLetters(t *testing.T) {
	const format = "KeyError: '%s' at f (h.py:%d)"
	letters := []drivers.DeadLetter{failure("v", `"anna"`, format, "anna", 2), failure("v", "", format, "sku", 3), failure("v", `"bert"`, format, "bert", 2)}
	family, all := causes.ID("q", "orders", "KeyError: … at f (h.py:…)"), grouped(t, letters...)
	checktest.Equal(t, "the causes", []any{len(all), all[0].Count, all[0].Family, all[1].Family, all[1].ID}, []any{2, 2, family, family, causes.Of(letters[1])})
	for _, l := range letters {
		checktest.Equal(t, "the family selects "+l.Reason, causes.Selects(family, l), true)
	}
}

func TestLinesOfVersions(t *testing.T) {
	at := func(digest string, lines ...int) (all []drivers.DeadLetter) {
		for _, n := range lines {
			all = append(all, failure(digest, "", "no price at f (h.js:%d)", n))
		}
		return all
	}
	got := ""
	for _, v := range grouped(t, slices.Concat(at("a", 1), at("b", 3, 3), at("c", 4), at("d", 9, 4), at("e", 5), at("f", 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11))...)[0].Versions {
		got += fmt.Sprintln(v.Digest, v.Lines, v.MoreLines, v.Truncated)
	}
	checktest.Equal(t, "the versions", got, "b [3] false false\nc [4] false false\nd [4 9] true false\ne [5] false false\nf [1 2 3 4 5 6 7 8 9 10] true true\n")
	checktest.Equal(t, "the versions of a timeout", len(grouped(t, letter("deadline of 1s exceeded at f (h.js:3)"))[0].Versions), 0)
}
