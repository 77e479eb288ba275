package shipping_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const teamsConfig = `[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
[store]
broker = "b"
key = "env:KEY"
handlers = true
[plans.basic]
timeout = "7s"
http = { allow = ["*.example.com", "10.1.2.3"], allow_private = ["10.1.2.0/24"] }
[admin]
listen = %q
[admin.tokens.stock]
token = "env:STOCK"
roles = ["deploy", "operate"]
queues = ["q/stock", "q/handler"]
[admin.tokens.acme]
token = "env:ACME"
roles = ["deploy"]
plans = ["basic"]
customer = "acme"
[handlers.stock]
timeout = "9s"
kv = {}
`

// teamsHost starts a host, and returns it with its address. A token's value is its name, ten times.
func teamsHost(t *testing.T) (*sitetest.Site, string) {
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(teamsConfig, address))
	s.Write(".env", fmt.Sprintf("KEY=%s\nSTOCK=%s\nACME=%s\n", strings.Repeat("key", 10), strings.Repeat("stock", 10), strings.Repeat("acme", 10)))
	s.Start()
	return s, address
}

// repository returns a folder, and a function that runs a command there with a token and returns all that it prints.
func repository(t *testing.T, address, token string) (*sitetest.Site, func(command string, status int, parts ...string) string) {
	s := &sitetest.Site{T: t, Dir: t.TempDir()}
	return s, func(command string, status int, parts ...string) string {
		t.Helper()
		c := s.Command(strings.Fields(command)...)
		c.Env = append(c.Env, "GUESTHAND_URL=http://"+address, "GUESTHAND_TOKEN="+strings.Repeat(token, 10))
		out, err := c.CombinedOutput()
		for _, part := range append(parts, "") {
			if c.ProcessState.ExitCode() != status || !strings.Contains(string(out), part) {
				t.Fatalf("%s: %v; want the status %d with %q:\n%s", command, err, status, part, out)
			}
		}
		return string(out)
	}
}

func TestDeployNamesWhatTheJobLacks(t *testing.T) {
	t.Parallel()
	host, address := teamsHost(t)
	team, says := repository(t, address, "stock")
	team.Write("stock.js", `export default () => fetch("https://api.example.com/" + guesthand.kv.get("k") + process.env.API_KEY)`)
	says("build stock.js -o stock.wasm", 0)
	const ask = "[handlers.stock]\n    http = { allow = [\"SERVER\"] }\n    secrets = { API_KEY = \"env:API_KEY\" }\n"
	says("deploy stock.wasm --strict", 1, "nothing was deployed", ask)
	says("versions stock", 1, "no version")
	says("deploy stock.wasm", 0, "WARN", ask)

	says("settings stock", 0, `+ handlers.stock.timeout = "9s"`)
	team.Write("config.toml", string(checktest.Must(os.ReadFile(filepath.Join(team.Dir, "config.toml")))(t))+"[handlers.stock.http]\nallow = ['api.example.com']\n")
	says("settings --check", 1, `- handlers.stock.http.allow = ["api.example.com"]`)
	says("deploy stock.wasm --strict", 1, `http = { allow = ["api.example.com"] }`)

	host.Write("config.toml", fmt.Sprintf(teamsConfig, address)+"http = { allow = ['api.example.com'] }\nsecrets = { API_KEY = 'env:KEY' }\n")
	host.Must("reload")
	checktest.Equal(t, "a warning", strings.Contains(says("deploy stock.wasm --strict", 0), "WARN"), false)

	team.Write("config.toml", "# mail: the host has a proxy\n[handlers.mail]\nkv = {}\n") // the job of another token
	says("settings stock", 0, "has the host's settings of stock")
	says("settings stock --check", 0)
	if text := string(checktest.Must(os.ReadFile(filepath.Join(team.Dir, "config.toml")))(t)); !strings.Contains(text, "# mail: the host has a proxy\n") ||
		!strings.Contains(text, "[handlers.mail.kv]") {
		t.Errorf("the other job has lost its settings:\n%s", text)
	}

	team.Write("handler.js", "export default () => {}")
	team.Write("build.sh", "")
	says("deploy handler.js", 0, "makes a new job handler; if you mean the project's, add --job ")
	checktest.Equal(t, "a second warning", strings.Contains(says("deploy handler.js", 0), "WARN"), false)
}

func TestCustomerTestsWithinItsPlan(t *testing.T) {
	t.Parallel()
	_, address := teamsHost(t)
	customer, says := repository(t, address, "acme")
	customer.Write("sync.js", `export default (m) => m.text ? fetch(m.text) : guesthand.secret("TOKEN")`)
	says("deploy sync.js --plan basic --strict", 1, "deploy it with --secret TOKEN, and add this to sync.toml")
	customer.Write("sync.toml", "http = { allow = ['10.1.2.3'] }") // the customer's settings lack that address
	customer.Write("token", "the-real-token")
	says("deploy sync.js --plan basic --strict --secret-file TOKEN=token", 0)

	says("settings sync", 0, `+ plans.basic.timeout = "7s"`, `+ handlers.sync.secrets.TOKEN = "env:TOKEN"`)
	customer.Write(".env", "TOKEN=x")
	customer.Write("sync.toml", "timeout = '8s'\nhttp = { allow = ['api.example.com'] }")
	says("build sync.js -o sync.wasm", 0)
	says("invoke sync.wasm", 0, "is more than plan basic allows", "x")
	says("inspect sync.wasm", 0, "granted    http api.example.com, secret TOKEN")
}

// The team's machine lacks the secret, or has another value, which no encoding changes in the same way.
func TestCompareWithoutTheSecret(t *testing.T) {
	t.Parallel()
	host, address := teamsHost(t)
	host.Write("key", "ab/cd+ef gh==123456")
	host.Write("config.toml", fmt.Sprintf(teamsConfig, address)+"record = { share = 1 }\nsecrets = { K = 'file:key' }\n")
	host.Must("reload")
	team, says := repository(t, address, "stock")
	team.Write("stock.js", `export default () => [process.env.K, encodeURIComponent(process.env.K), guesthand.kv.get(new URLSearchParams({k: process.env.K}) + "")]`)
	says("build stock.js -o stock.wasm", 0)
	says("deploy stock.wasm", 0)
	host.Must("send", "q", "stock", "--wait")
	hosttest.Eventually(t, sitetest.Patience, "the record", func() bool { _, _, status := host.Do("record", "stock"); return status == 0 })
	for _, env := range []string{"", "K=test", "K=only/for+tests"} {
		team.Write(".env", env)
		says("compare stock.wasm", 0, "0 of 1 messages differ", "the host keeps its secrets")
	}
}

func TestPageOfAJob(t *testing.T) {
	s, address := teamsHost(t)
	s.Write("config.toml", strings.Replace(fmt.Sprintf(teamsConfig, address), `, "q/handler"`, "", 1))
	s.Must("reload")
	for _, job := range []string{"stock", "mail"} {
		s.Write(job+".js", `export default (m) => { if (m.text) return m.text; throw new Error("`+job+` is broken") }`)
		s.Must("deploy", job+".js", "--label", "first")
		s.Must("send", "q", job, "--count", "3")
		s.Must("send", "q", job, "--payload", "fine", "--wait")
	}
	letters := func(n int) {
		hosttest.Eventually(t, sitetest.Patience, "the dead letters", func() bool { return len(s.Dead("q")) == n })
	}
	letters(6)
	b := sitetest.Browse(t, "http://"+address+"/")
	sitetest.Do(b, chromedp.SendKeys("#token-value", strings.Repeat("stock", 10)))
	sitetest.Do(b, chromedp.Click("#token button"))
	b.Sees("ready", "1 problem", "stock is broken", "Runs per minute", "Latest runs", "succeeded", "Versions of stock", "first", "Grants and limits", "kv", "9 s")
	checktest.Equal(t, "the address", sitetest.Do(b, chromedp.Evaluate[string]("location.hash")), "#/handlers/stock")
	checktest.Equal(t, "whether the page names another job", strings.Contains(b.Text(), "mail"), false)
	b.Click("Try one")
	b.Sees("Replayed 1 of 1: 1 died again")
	b.Until("document.getElementById('dead-count').textContent === '3'")
	for _, view := range sitetest.Do(b, chromedp.Evaluate[[]string]("[...document.querySelectorAll('nav a:not([hidden])')].map((a) => a.hash)")) {
		if b.Inspect(view); strings.Contains(b.Text(), "not allowed") {
			t.Errorf("the navigation offers %s, which says:\n%s", view, b.Text())
		}
	}
	b.Inspect("#/handlers/stock")

	b.Follow("All dead letters")
	b.Sees("Only those of the job stock")
	b.Click("Drop these 3")
	b.Press("#confirm-yes")
	letters(3)
	for _, l := range s.Dead("q") {
		checktest.Equal(t, "the job of a letter that is left", l.Job, "mail")
	}
}
