package host_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestDurableEnvironment(t *testing.T) {
	t.Parallel()
	const list = `await post("list", topEnv.names);`
	for name, tt := range map[string]struct{ body, want string }{
		"a variable that was read stays": {
			`const plan = () => guesthand.attribute("env.plan"); plan();` + nap + nap + `await post("ship", plan());`, "ship old"},
		"the whole is the current one":    {nap + nap + list, "list plan third"},
		"unless that would change a call": {list + nap + nap + list, "list plan,list plan"},
		"which a later run may have made": {nap + list + nap + list, "list plan second,list plan second"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, tt.body)
			o.next(ledger.Delayed)
			o.reload(`plan = "old"`, `plan = "new", second = ""`)
			o.wake(ledger.Delayed)
			o.reload("second =", "third =")
			o.wake(ledger.Acked)
			o.called(strings.Split(tt.want, ",")...)
		})
	}
}

func TestSecretAtStartFollowsAReload(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `await post("charge", topEnv.key);`+nap+`await post("ship", topEnv.key);`,
		"kv = {}", "secrets_at_start = true")
	o.next(ledger.Delayed)
	o.write("key", "second-secret")
	o.reload()
	o.wake(ledger.Acked)
	o.called("charge first-secret", "ship second-secret")
}
