package samples

import (
	"fmt"
	"strings"
	"testing"
)

func TestDifferingFieldsAreNamed(t *testing.T) {
	for _, c := range []struct{ cold, warm, want string }{
		{`{"id": "ID", "user": {"name": "bob"}}`, `{"id": "ID", "user": {"name": "ada"}}`, " in its field user.name"},
		{`{"crumbs": []}`, `{"crumbs": [{"at": 1}]}`, " in its field crumbs"},
		{"{}\n{\"n\": 1}", "{}\n{\"n\": 2}", " in its field n"},
		{`{"a": 1, "b": 1, "c": 1, "d": 1}`, `{"a": 2, "b": 2, "c": 2, "d": 2}`, " in its field a and its field b and its field c"},
		{"id=ID&name=bob", "id=ID&name=ada", " in its field name"},
		{`{"by": {"token1": 1}}`, `{"by": {"token2": 1}}`, " in its field by"},
		{"c2VjcmV0MQ==", "c2VjcmV0Mg==", ""},
		{"a secret = 1", "a secret = 2", ""},
		{`"bob"`, `"ada"`, ""},
	} {
		got, err := Compare(func(seed int) (cold, warm *Trace, err error) {
			cold, warm = new(Trace), new(Trace)
			cold.Add("the result", "", []byte(strings.ReplaceAll(c.cold, "ID", fmt.Sprint(seed*7919))))
			warm.Add("the result", "", []byte(strings.ReplaceAll(c.warm, "ID", fmt.Sprint(seed*104729+1))))
			return cold, warm, nil
		})
		if want := "changes the result" + c.want; err != nil || got != want {
			t.Errorf("%s and %s: %q, %v; want %q", c.cold, c.warm, got, err, want)
		}
	}
}
