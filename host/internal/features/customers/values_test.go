package customers_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// keysOf returns the sorted keys of a page, and where the next page begins.
func keysOf(c featuretest.Client, job, query string) (keys []string, next string) {
	page := featuretest.Read[customers.Keys](c.Call("GET /v1/handlers/"+job+"/values"+query, nil))
	for _, k := range page.Items {
		keys = append(keys, k.Key+string(k.KeyBase64))
	}
	slices.Sort(keys)
	return keys, page.Next
}

func TestValuesAreListedShownAndDeleted(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.ship(a, "sync", "basic", "acme")
		for job, c := range map[string]featuretest.Client{"sync": a.As("ACME"), "effects": a.Client} {
			path := " /v1/handlers/" + job + "/value"
			checktest.Equal(t, "the keys of a new handler", strings.TrimSpace(c.Call("GET"+path+"s", nil).Body), `{"items":[]}`)
			s.run(a, effect(job, job, "", put("order:1", job), hosttest.Op('p', "order:2", 3_600_000, "tea"), put("\xff", "\xfe")))
			keys, next := keysOf(c, job, "?prefix=order:&queue=q")
			checktest.Equal(t, "the keys with a prefix", append(keys, next), []string{"order:1", "order:2", ""})
			first, next := keysOf(c, job, "?limit=2")
			rest, end := keysOf(c, job, "?limit=2&after="+strings.ReplaceAll(next, "+", "%2B"))
			checktest.Equal(t, "two pages", [][]string{first, rest, {end}}, [][]string{{"order:1", "order:2"}, {"\xff"}, {""}})

			value := func(key string) customers.Value {
				return featuretest.Read[customers.Value](c.Call("GET"+path+"?key="+key, nil))
			}
			checktest.Equal(t, "a text", value("order:1"), customers.Value{Key: customers.Key{Key: "order:1"}, Value: job})
			checktest.Equal(t, "bytes", value("%ff"),
				customers.Value{Key: customers.Key{KeyBase64: []byte{0xff}}, ValueBase64: []byte{0xfe}})
			checktest.Between(t, "the time left", time.Until(value("order:2").Expires), 59*time.Minute, time.Hour)

			checktest.Equal(t, "the deleted key", featuretest.Read[customers.Key](c.Call("DELETE"+path+"?key=order:1", nil)).Key, "order:1")
			for _, method := range []string{"GET", "DELETE"} {
				c.Call(method+path+"?key=order:1", nil).Refused(http.StatusNotFound, job+" has no value with the key")
			}
			keys, _ = keysOf(c, job, "")
			checktest.Equal(t, "the keys that are left", keys, []string{"order:2", "\xff"})
		}
	})
}

func TestWrongRequestsForValues(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a", "admin.tokens.effects = { token = 'env:EFFECTS', roles = ['inspect'], queues = ['q/effects'] }")
		s.ship(a, "eve-sync", "basic", "eve")
		longest := strings.Repeat("k", drivers.MaxKey)
		for _, c := range []struct {
			token, request string
			status         int
			text           string
		}{
			{"ACME", "GET eve-sync/values", http.StatusForbidden, "the handler"},
			{"ACME", "DELETE eve-sync/value?key=k", http.StatusForbidden, "the handler"},
			{"TEAM", "GET effects/values", http.StatusForbidden, "the handler"},
			{"EFFECTS", "GET effects/values?queue=other", http.StatusForbidden, "the handler"},
			{"EFFECTS", "GET effects/values?queue=q", http.StatusOK, "items"},
			{"EFFECTS", "GET effects/value?key=k", http.StatusNotFound, "has no value"},
			{"EFFECTS", "DELETE effects/value?key=k", http.StatusForbidden, "operate"},
			{"READER", "GET effects/values", http.StatusForbidden, "inspect"},
			{"READER", "GET effects/value?key=k", http.StatusForbidden, "inspect"},
			{"ADMIN", "GET job/values", http.StatusNotFound, "knows no handler"},
			{"ADMIN", "GET guesthand.results/values", http.StatusNotFound, "knows no handler"},
			{"ADMIN", "GET effects/values?queue=none", http.StatusNotFound, "none"},
			{"ADMIN", "GET effects/values?limit=0", http.StatusBadRequest, "is not a positive number"},
			{"ADMIN", "GET effects/values?key=k", http.StatusBadRequest, "this route takes queue, prefix, after, limit"},
			{"ADMIN", "DELETE effects/value?prefix=k", http.StatusBadRequest, "this route takes queue, key"},
			{"ADMIN", "GET effects/value", http.StatusBadRequest, "name a key of 1 to"},
			{"ADMIN", "GET effects/value?key=k" + longest, http.StatusBadRequest, "name a key of 1 to"},
			{"ADMIN", "GET effects/value?key=" + longest, http.StatusNotFound, "has no value"},
		} {
			a.As(c.token).Call(strings.Replace(c.request, " ", " /v1/handlers/", 1), nil).Refused(c.status, c.text)
		}
	})
}

func TestValuesAtSeveralBrokersNeedAQueue(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a", twoBrokers...)
		s.run(a, effect("m", "effects", "", put("k", "v")))
		a.Call("GET /v1/handlers/effects/values", nil).Refused(http.StatusBadRequest, "name a queue")
		keys, _ := keysOf(a.Client, "effects", "?queue=q")
		others, _ := keysOf(a.Client, "effects", "?queue=other")
		checktest.Equal(t, "the keys at both brokers", [][]string{keys, others}, [][]string{{"k"}, nil})
	})
}
