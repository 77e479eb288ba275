package causes_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

func letter(reason string) drivers.DeadLetter {
	return drivers.DeadLetter{ID: "m", Queue: "q", Job: "orders", Reason: reason}
}

// Reasons on one line have the same cause, and different lines have different causes.
func TestSameCause(t *testing.T) {
	seen := map[string]int{}
	for i, reasons := range [][]string{
		{"permanent: order 17 has no items", "order 42 has no items", "max attempts (3) exhausted after failure 3: retry: order 9 has no items"},
		{`permanent: bad order "8": it has no items`, `permanent: bad order "a b": it has no items`},
		{"retry: upstream said 503", "max attempts (15) exhausted after failure 15: retry-after: upstream said 503"},
		{"retry: upstream said 404"},
		{"retry: HTTP/1.1 500 Internal Server Error", "retry: HTTP/2 500 Internal Server Error"},
		{"customer 503 is unknown", "customer 7 is unknown"},
		{"mail to a@example.com failed", "mail to bob@example.org failed"},
		{"can't find user 'anna'", "can't find user 'bert smith'"},
		{"dial tcp 10.0.0.1:443: connection refused", "dial tcp 10.0.0.27:8443: connection refused"},
		{"no stock for 1, 2, 3", "no stock for 4"},
		{"id " + strings.Repeat("x", 1000) + " is taken", "id " + strings.Repeat("yz", 700) + " is taken"},
		{"panic: nil map\ngoroutine 1", "panic: nil map\ngoroutine 2"},
		{"max delays (2) exhausted: delay 20ms: waiting", "max delays (3) exhausted: delay 1h0m0s: waiting"},
		{"trap: unreachable"}, {"timeout"}, {""},
		{"\u202eevil <b>1</b>", "\u202eevil <b>2</b>"},
	} {
		var g causes.Groups
		for _, r := range reasons {
			id := g.Add(letter(r))
			if at, known := seen[id]; known && at != i {
				t.Errorf("%q has the same cause as line %d", r, at)
			}
			seen[id] = i
		}
		if all := g.List(); len(all) != 1 || all[0].Count != len(reasons) {
			t.Errorf("%q: %+v", reasons, all)
		}
	}
}

// A cause says when it began, with which version, and for which customers.
func TestGroups(t *testing.T) {
	at := func(minute int) time.Time { return time.Date(2026, 12, 21, 3, minute, 0, 0, time.UTC) }
	g := causes.Groups{Customer: causes.CustomerAt("json:/order/shop")}
	for i := range 20 {
		l := letter("permanent: quantity 0")
		l.ID, l.Died, l.Digest = fmt.Sprint(i), at(30+(i+5)%20), fmt.Sprintf("v%d", i)
		l.Payload = fmt.Appendf(nil, `{"order":{"shop":"shop %d"}}`, i*i%7)
		g.Add(l)
	}
	other := letter("permanent: quantity 0")
	other.Job, other.Payload = "mail", []byte("no JSON")
	g.Add(other)
	all := g.List()
	if len(all) != 2 || g.Len() != 21 {
		t.Fatalf("%d causes of %d letters: %+v", len(all), g.Len(), all)
	}
	c := all[0]
	if c.Text != "quantity 0" || c.Count != 20 || !c.First.Equal(at(30)) || c.Digest != "v15" || !c.Last.Equal(at(49)) || c.Example != "14" {
		t.Errorf("%+v", c)
	}
	if want := []causes.Customer{{"shop 2", 6}, {"shop 4", 6}, {"shop 1", 5}, {"shop 0", 3}}; !slices.Equal(c.Customers, want) || c.Others != 0 {
		t.Errorf("customers %v and %d others", c.Customers, c.Others)
	}
	if all[1].Job != "mail" || len(all[1].Customers) != 0 {
		t.Errorf("%+v", all[1])
	}
	g.Add(letter("permanent: quantity 5"))
	if text := g.List()[0].Text; text != "quantity …" {
		t.Errorf("the text of different reasons is %q", text)
	}
}

func TestCustomerAt(t *testing.T) {
	l := drivers.DeadLetter{Headers: drivers.Header{"X-Customer": {"acme"}}, Payload: []byte(`{"id":7,"big":{"n":1e3},"deep":{"er":"x"},"none":null,"list":[1]}`)}
	for where, want := range map[limit.Key]string{
		"header:x-customer": "acme", "header:other": "", "json:/id": "7", "json:/deep/er": "x", "json:/big/n": "1e3",
		"json:/none": "", "json:/list": "", "json:/deep": "", "json:/id/more": "", "json:/missing/more": "",
	} {
		if got := causes.CustomerAt(where)(l); got != want {
			t.Errorf("%s: %q, want %q", where, got, want)
		}
	}
	if causes.CustomerAt("") != nil {
		t.Error("a customer without a place")
	}
}

// A hundred thousand causes take little memory. A frequent one stays apart, even if it begins late.
func TestManyCauses(t *testing.T) {
	var g causes.Groups
	frequent := causes.Of(letter("frequent"))
	word := func(n int) string { // without digits
		return strings.Map(func(r rune) rune { return r - '0' + 'a' }, fmt.Sprint(n))
	}
	for i := range 100_000 {
		l := letter("no " + word(i))
		l.Entry = fmt.Sprint(i)
		g.Add(l)
		if i >= 99_000 {
			g.Add(letter("frequent"))
		}
	}
	all, letters := g.List(), 0
	for _, c := range all {
		letters += c.Count
	}
	if len(all) > 1001 || letters != g.Len() {
		t.Errorf("%d causes with %d letters", len(all), letters)
	}
	if all[0].Text != "many other reasons" || all[1].ID != frequent || all[1].Count != 1000 || all[1].After != "99000" {
		t.Errorf("%+v, %+v", all[0], all[1])
	}
}

func TestFirst(t *testing.T) {
	for reason, want := range map[string]string{
		"max delays (2) exhausted: delay 1s: a\nb": "delay 1s: a; b; max delays (2) exhausted",
		"permanent: no name":                       "permanent: no name",
		"":                                         "",
	} {
		if got := causes.First(reason); got != want {
			t.Errorf("%q: %q, want %q", reason, got, want)
		}
	}
}
