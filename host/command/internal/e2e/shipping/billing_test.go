package shipping_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
)

const billingConfig = `
[brokers.b]
driver = "embedded"
[store]
handlers = true
key = "env:key"
[queues.q]
broker = "b"
[plans.basic]
[admin]
listen = "none"
`

func TestCustomerPaysForItsDeployAndNotForARestart(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, billingConfig)
	s.ExpectError("plugin refused")
	s.Write(".env", "key=the-key-of-this-test")
	s.Write("m.wasm", string(hosttest.Puppet(t)))
	first := s.Start()
	s.Write("keyed.toml", `limits = [{ running = 1, key = "header:Shop" }]`)
	s.Says("deploy m.wasm --job mine --plan basic --sidecar keyed.toml", sitetest.ExitNotFine, "limits: cannot have a key")
	s.Must("deploy", "m.wasm", "--job", "mine", "--plan", "basic", "--customer", "acme")
	usage := func() meter.Sum {
		t.Helper()
		items := sitetest.Lines[meter.Item](t, s.Must("usage", "--json", "--since", "1h", "--by", "customer", "--customer", "acme"))
		if len(items) != 1 {
			t.Fatalf("the usage is %+v, want one item", items)
		}
		return items[0].Sum
	}
	s.AwaitLoaded("mine")
	deployed := usage()
	if deployed.OutsideMS == 0 || deployed.HostStartsMS == 0 {
		t.Errorf("after the deploy, the usage is %+v, want a billed start and one of the host", deployed)
	}
	first.Stop()
	s.Start()
	s.AwaitLoaded("mine")
	if got := usage(); got.CPUMS != deployed.CPUMS || got.HostStartsMS <= deployed.HostStartsMS {
		t.Errorf("after a restart, the usage is %+v, want only more starts of the host than in %+v", got, deployed)
	}
	if table := s.Must("usage", "--since", "1h"); !strings.Contains(table, "HOST-STARTS") {
		t.Errorf("usage printed %q, want the column HOST-STARTS", table)
	}
}

func TestCustomersCallsAreBoundedAndCounted(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, strings.Replace(billingConfig, "[admin]", "kv = { max_keys = 10 }\n[admin]", 1))
	s.Write(".env", "key=the-key-of-this-test")
	s.Write("planner.js", `export default () => {
  let planned = 0;
  try {
    for (; planned < 5000; planned++) guesthand.call("kv_expire_after", { target: "dead k" + planned, body: "v" });
  } catch {}
  return "planned " + planned + ".";
};`)
	s.Must("build", "planner.js")
	s.Start()
	s.Must("deploy", "planner.wasm", "--plan", "basic")
	s.Says("send q planner --wait --payload x", 0, "planned 1000.")
	hosttest.Eventually(t, sitetest.Patience, "the run", func() bool { return len(s.Runs()) == 1 })
	if got := s.Runs()[0].CPU; got < 50*time.Millisecond {
		t.Errorf("a run with 1,000 calls counts as %s, want at least 50ms", got)
	}
}
