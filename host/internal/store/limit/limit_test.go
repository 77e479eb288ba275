package limit_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func TestKey(t *testing.T) {
	headers := drivers.Header{"Tenant": {"acme", "other"}}
	const payload = `{"account":{"id":17,"big":12345678901234567890,"name":"a\u0041","ok":true,"none":null,"a/b~c":"odd"},"list":[{"id":"x"}]}`
	for _, c := range []struct{ key, payload, want string }{
		{"header:Tenant", "", "acme"},
		{"header:tenant", "", "acme"},
		{"header:Missing", "", ""},
		{"json:/account/id", payload, "17"},
		{"json:/account/big", payload, "12345678901234567890"},
		{"json:/account/name", payload, "aA"},
		{"json:/account/ok", payload, "true"},
		{"json:/account/none", payload, ""},
		{"json:/account/a~1b~0c", payload, "odd"},
		{"json:/account", payload, ""},
		{"json:/account/id/more", payload, ""},
		{"json:/missing/id", payload, ""},
		{"json:/list/0/id", payload, "x"},
		{"json:/list/1/id", payload, ""},
		{"json:/list/-1/id", payload, ""},
		{"json:/a", "not JSON", ""},
		{"json:/a", "", ""},
		{"json:/a", "\ufeff" + `{"a":"x"}`, "x"},
		{"json:/0", "\xff\xfe[\x007\x00]\x00", "7"},
		{"json:/0", "\x00[\x007\x00]", "7"},
		{"json:/0", "\xff\xfe[\x007\x00]", ""},
		{"json:/a", `{"n":[NaN,-Infinity],"a":"\" NaN"}`, `" NaN`},
		{"json:/a", "{\"a\": \"M\xfcller\" }", `"M\xfcller"`},
		{"json:/a", "\ufeff{\"a\":\"x\",\"b\":\"\xfc\"}", "x"},
		{"json:/a", `{"a":"x"`, ""},
	} {
		key, err := limit.ParseKey(c.key)
		if err != nil {
			t.Errorf("%s: %v", c.key, err)
			continue
		}
		if got := key.Of(headers, []byte(c.payload)); got != c.want {
			t.Errorf("%s of %s: %q, want %q", c.key, c.payload, got, c.want)
		}
	}
	for _, text := range []string{"", "Tenant", "header:", "header: ", "header: Tenant", "header:Tenant:", "json:", "json:account", "path:/x"} {
		if key, err := limit.ParseKey(text); err == nil {
			t.Errorf("%q is %q, want an error", text, key)
		}
	}
}
