package fleet_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const pipelineConfig = `
[ledger]
payloads = "4KiB"
[queues.q]
broker = "b"
handler = "pipeline"
[handlers.pipeline]
send = ["q"]
timeout = "5m"
`

// pipelineSite starts a host on which one handler serves all jobs of testdata/trees.
func pipelineSite(t *testing.T, config string, handlers ...string) *sitetest.Site {
	s := sitetest.New(t, config)
	s.Write(".env", "EMBED=embed-token\nSHOP=shop-token")
	module := guest.JavaScript("pipeline.js", sitetest.Testdata(t, "cmd/guesthand/testdata/trees/pipeline.js"))
	for _, job := range handlers {
		s.Put(job+".wasm", module)
	}
	s.Start()
	for _, job := range handlers {
		s.AwaitLoaded(job)
	}
	return s
}

const noListener = "[admin]\nlisten = 'none'\n"

func awaitTree(s *sitetest.Site, id, what string, ok func(trees.Tree) bool) (tree trees.Tree) {
	s.T.Helper()
	var err error
	defer func() {
		if s.T.Failed() {
			s.T.Logf("the tree is %+v, %v", tree, err)
		}
	}()
	hosttest.Eventually(s.T, sitetest.Patience, what, func() bool {
		tree, err = s.Client().Tree(s.T.Context(), trees.Query{ID: id})
		return err == nil && ok(tree)
	})
	return tree
}

func endedTree(s *sitetest.Site, id string) trees.Tree {
	s.T.Helper()
	return awaitTree(s, id, "the end of the tree", func(t trees.Tree) bool { return t.Ended })
}

func TestTreeOfAPipeline(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := pipelineSite(t, sitetest.Embedded+strings.Replace(pipelineConfig, `handler = "pipeline"`,
		`jobs = { webhook = "pipeline", split = "pipeline", fan = "pipeline", summary = "pipeline", total = "pipeline" }`, 1)+
		fmt.Sprintf(`[admin]
listen = %q
tokens.embed = { token = "env:EMBED", roles = ["read"], queues = ["q/embed"] }`, address), "pipeline", "embed")
	id := s.SendTo("q", "webhook", `{"parts":120,"bad":77}`)
	tree := endedTree(s, id)
	if want := (trees.Counts{Total: 123, Dead: 1, Succeeded: 122}); tree.Counts != want || tree.State != "failed" || len(tree.Missing) > 0 {
		t.Fatalf("the tree is %+v, want %+v", tree, want)
	}
	dead := tree.Failures[0].ID
	for _, other := range []string{dead, tree.Groups[len(tree.Groups)-1].Messages[0].ID, tree.Mark} {
		if got := sitetest.Lines[trees.Tree](t, s.Must("runs", "--tree", other, "--json"))[0]; got.Mark != tree.Mark || got.Counts != tree.Counts {
			t.Errorf("the tree of %s is %+v", other, got)
		}
	}
	s.Says("runs --tree "+id, 0, "failed, 123 messages: 1 dead, 122 succeeded", "page 77 begins with <html>", "| | q/embed", "| | q/summary")
	s.Says("runs --id "+id, 0, "its tree: failed, 123 messages")
	s.Says("runs --tree nothing", sitetest.ExitNotFine, "no host or broker knows")
	s.Says("runs --tree x --since 1h", sitetest.ExitUsage, "does not work with --since")

	// A message's story has the state of each follow-up message.
	fan := s.SendTo("q", "fan", `{"parts":20,"bad":14}`)
	endedTree(s, fan)
	s.Says("runs --id "+fan, 0, fan+".14  q/embed  dead")

	limited, err := admin.NewClient("http://"+address, "embed-token")
	if err != nil {
		t.Fatal(err)
	}
	own, err := limited.Tree(t.Context(), trees.Query{ID: dead})
	if text, _ := json.Marshal(own); err != nil || own.Total != 120 || strings.Contains(string(text), "split") || strings.Contains(string(text), "summary") {
		t.Errorf("a token for one job sees %s, %v", text, err)
	}
	if _, err := limited.Tree(t.Context(), trees.Query{ID: id}); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("a token for one job asks for another job's message: %v", err)
	}

	// An id may come twice, with or without a ticket.
	for name, headers := range map[string]drivers.Header{"twice": nil, "unkept": {abi.HeaderResult: {"none"}}} {
		s.SendAll("q", []drivers.Message{{ID: name, Job: "fan", Payload: []byte(`{"parts":1}`), Headers: headers},
			{ID: name, Job: "fan", Payload: []byte(`{"parts":2}`), Headers: headers}})
		s.Idle()
		hosttest.Eventually(t, sitetest.Patience, "the ledger", func() bool { return s.Drained("q") })
		both := s.Runs("--id", name)
		s.Says("runs --tree "+name, sitetest.ExitNotFine, "fits several trees", both[0].Tree, both[1].Tree)
		s.Says("cancel --tree "+name+".0", sitetest.ExitNotFine, "fits several trees")
		if a, b := endedTree(s, both[0].Tree), endedTree(s, both[1].Tree); a.Total*b.Total != 2*3 {
			t.Errorf("the trees of %s have %d and %d messages", name, a.Total, b.Total)
		}
	}

	// A cohort from outside is a tree too.
	s.Write("parts", `{"part":1}`+"\n"+`{"part":2}`+"\n")
	s.Must("send", "q", "embed", "--lines", "parts", "--then", "total")
	var closing []ledger.Row
	hosttest.Eventually(t, sitetest.Patience, "the closing message", func() bool {
		closing = slices.DeleteFunc(s.Runs("-n", "5"), func(r ledger.Row) bool { return r.Name != "total" })
		return len(closing) > 0
	})
	awaitTree(s, closing[0].ID, "the cohort's tree", func(t trees.Tree) bool { return t.Ended && t.Succeeded == 3 })
}

func TestCancelATree(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"nats", "redis", "postgres"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := sitetest.EveryBroker[name].Start(t) + pipelineConfig + noListener
			a := pipelineSite(t, config, "pipeline")
			underWay := func(id string) trees.Tree {
				return awaitTree(a, id, "the tree to grow", func(t trees.Tree) bool { return t.Running > 0 && t.Succeeded > 2 && t.Dead == 1 })
			}
			id, other := a.SendTo("q", "begin", "{}"), a.SendTo("q", "begin", "{}")
			dead := underWay(id).Failures[0].ID
			underWay(other)
			b := pipelineSite(t, config, "pipeline")
			b.AwaitHosts(2)
			b.Says("cancel --tree "+id+".2", 0, "cancelled tree")
			if tree := endedTree(b, id); tree.Cancelled != 3 || tree.CancelledAt.IsZero() {
				t.Errorf("the cancelled tree is %+v", tree)
			}
			if tree := underWay(other); tree.Cancelled > 0 {
				t.Errorf("the other tree is %+v", tree)
			}
			// A replay must not make the dead letter vanish.
			b.Must("dead", "replay", "q", dead)
			hosttest.Eventually(t, sitetest.Patience, "the dead letter", func() bool {
				letters := sitetest.Of(b.Dead("q"), dead)
				return len(letters) == 1 && strings.Contains(letters[0].Reason, "its tree was cancelled")
			})
			b.Must("cancel", "--tree", other)
			endedTree(b, other)
		})
	}
}

func TestCancelledTreeSparesOthers(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := pipelineSite(t, sitetest.Embedded+fmt.Sprintf(`
[queues.q]
broker = "b"
[handlers.change]
send = ["q"]
[handlers.index]
debounce = { wait = "3s" }
[admin]
listen = %q
tokens.shop = { token = "env:SHOP", roles = ["send"], queues = ["q/change"] }`, address), "change", "index")
	shop, err := admin.NewClient("http://"+address, "shop-token")
	if err != nil {
		t.Fatal(err)
	}
	waits := func(t trees.Tree) bool { return t.Succeeded == 1 && t.Total == 2 }

	// The newest message would do the work of the older one.
	older := s.SendTo("q", "change", "{}")
	awaitTree(s, older, "the older message", waits)
	newest := s.SendTo("q", "change", "{}")
	hosttest.Eventually(t, sitetest.Patience, "the newest message to wait", func() bool {
		held := s.Waiting("--id", newest+".0")
		return (len(held) == 1 && held[0].Why == "debounce") || len(s.Runs("--id", newest+".0")) > 0
	})
	s.Must("cancel", "--tree", newest)
	if first, second := endedTree(s, older), endedTree(s, newest); first.Succeeded+second.Succeeded < 3 && first.Groups[1].Ended.After(second.CancelledAt) {
		t.Errorf("no message has done the work: %+v and %+v", first, second)
	}

	// A limited token cancels only its own jobs.
	s.Must("pause", "q/index")
	own := s.SendTo("q", "change", "{}")
	awaitTree(s, own, "the follow-up message", waits)
	if _, err := shop.CancelTree(t.Context(), trees.Query{ID: own}); err != nil {
		t.Fatal(err)
	}
	s.Must("resume", "q")
	if tree := endedTree(s, own); tree.Succeeded != 2 {
		t.Errorf("after a limited token has cancelled it, the tree is %+v", tree)
	}
}

func TestCeleryIDs(t *testing.T) {
	t.Parallel()
	s := pipelineSite(t, sitetest.EveryBroker["redis"].Start(t)+strings.Replace(pipelineConfig, `["q"]`, `["q", "celery"]`, 1)+
		"[queues.celery]\nbroker = 'b'\nformat = 'celery'\nhandler = 'pipeline'\n"+noListener, "pipeline")
	endedTree(s, s.SendTo("q", "task", `{"id":"celery-1"}`))
	s.Says("runs --id celery-1", 0, "tasks.receipt")
	s.Says("runs --search celery-1", 0, "tasks.receipt")
	s.Says("runs --tree celery-1", 0, "2 succeeded")
	s.Says("cancel celery celery-1", sitetest.ExitNotFine, "ended in success")
	id := s.SendTo("q", "task", `{"id":"celery-2","delay":3600000}`)
	awaitTree(s, "celery-2", "the delayed task", func(t trees.Tree) bool { return t.Waiting == 1 && t.Succeeded == 1 })
	s.Must("cancel", "celery", "celery-2")
	if tree := endedTree(s, id); tree.Cancelled != 1 {
		t.Errorf("the tree of the cancelled task is %+v", tree)
	}
}

func TestPageOfATree(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	b := sitetest.Browse(t, "about:blank")
	s := pipelineSite(t, sitetest.Embedded+pipelineConfig+fmt.Sprintf("[admin]\nlisten = %q\n", address), "pipeline")
	id := s.SendTo("q", "webhook", `{"order":"A-4711","parts":397,"bad":300}`)
	dead := endedTree(s, id).Failures[0].ID
	sitetest.Do(b, chromedp.Navigate("http://"+address+"/#/runs"))
	b.Sees("Newest first")
	sitetest.Do(b, chromedp.SendKeys("main input[name=text]", "A-4711"+kb.Enter))
	b.Sees("Error or match")

	b.Press(fmt.Sprintf("main a[title=%q]", id))
	b.Sees("Its tree", "400 messages: 1 dead, 399 succeeded")
	b.Follow("Show the tree")
	b.Sees("page 300 begins with <html>", "embed × 396", "summary")
	b.Shot("tree")
	b.Press(fmt.Sprintf("main table a[title=%q]", dead))
	b.Sees("Dead letter", "Its tree")

	endless := s.SendTo("q", "begin", "{}")
	b.Inspect("#/tree/"+id, "#/signals")
	b.Open("#/tree/" + endless)
	b.Click("Cancel the tree")
	b.Press("#confirm-yes")
	b.Sees("3 cancelled", "It was cancelled at")
}
