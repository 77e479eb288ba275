package natsdriver

import "testing"

func TestCutData(t *testing.T) {
	for _, c := range []struct{ answer, rest, data string }{
		{`{"message":{"seq":1,"data":"aGk=","time":"t"}}`, `{"message":{"seq":1,"time":"t"}}`, "hi"},
		{`{"message":{"subject":"a,\"data\":\"aGk=","seq":1}}`, "", ""},
		{`{"message":{"seq":1,"data":"Pz8\/"}}`, "", ""},
		{`{"message":{"seq":1,"data":"aGk=`, "", ""},
		{`{"error":{"code":404}}`, "", ""},
	} {
		if c.rest == "" {
			c.rest = c.answer
		}
		if rest, data := cutData([]byte(c.answer)); string(rest) != c.rest || string(data) != c.data {
			t.Errorf("%s becomes %s and %q", c.answer, rest, data)
		}
	}
}
