package fleet_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/trees"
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
	s.Write(".env", "EMBED=embed-token")
	module := guest.JavaScript("pipeline.js", sitetest.Testdata(t, "trees/pipeline.js"))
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

	// An id may come twice.
	for _, payload := range []string{`{"parts":1}`, `{"parts":2}`} {
		s.SendAll("q", []drivers.Message{{ID: "twice", Job: "fan", Payload: []byte(payload)}})
	}
	s.Idle()
	hosttest.Eventually(t, sitetest.Patience, "the ledger", func() bool { return s.Drained("q") })
	both := s.Runs("--id", "twice")
	s.Says("runs --tree twice", sitetest.ExitNotFine, "fits several trees", both[0].Tree, both[1].Tree)
	s.Says("cancel --tree twice.0", sitetest.ExitNotFine, "fits several trees")
}

func TestLimitedTokenDoesNotLearnTheClosingJob(t *testing.T) {
	t.Parallel()
	address := drivertest.FreeAddress(t)
	s := pipelineSite(t, sitetest.Embedded+fmt.Sprintf(`[queues.q]
broker = "b"
[handlers.split]
send = ["q"]
[admin]
listen = %q
tokens.split = { token = "env:EMBED", roles = ["read"], queues = ["q/split"] }`, address), "split", "embed", "summary")
	id := s.SendTo("q", "split", `{"parts":1,"bad":0,"hold":true}`)
	dead := awaitTree(s, id, "the held closing job", func(t trees.Tree) bool {
		last := t.Groups[len(t.Groups)-1]
		return t.Dead == 1 && last.Job == "summary" && last.WaitsFor == trees.ForDeadLetters
	}).Failures[0].ID
	limited, err := admin.NewClient("http://"+address, "embed-token")
	if err != nil {
		t.Fatal(err)
	}
	own, err := limited.Tree(t.Context(), trees.Query{ID: id})
	if text, _ := json.Marshal(own); err != nil || own.Waiting != 1 || strings.Contains(string(text), "summary") {
		t.Errorf("the token of split gets %s, %v; want one waiting message without its job", text, err)
	}
	s.Must("dead", "drop", "q", dead)
	endedTree(s, id)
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
	other := s.SendTo("q", "fan", `{"parts":1,"bad":0}`)
	endedTree(s, other)
	id := s.SendTo("q", "webhook", `{"order":"A-4711","parts":397,"bad":300,"hold":true}`)
	held := func(attempts int) trees.Tree {
		return awaitTree(s, id, "the dead letter to hold the cohort", func(t trees.Tree) bool {
			return t.Succeeded == 398 && t.Dead == 1 && t.Failures[0].Attempts == attempts && t.Groups[len(t.Groups)-1].WaitsFor == trees.ForDeadLetters
		})
	}
	dead := held(1).Failures[0].ID
	s.Says("runs --tree "+id, 0, "| | q/summary", "(waits for its cohort's dead letters)")
	sitetest.Do(b, chromedp.Navigate("http://"+address+"/#/runs"))
	b.Sees("Newest first")
	sitetest.Do(b, chromedp.SendKeys("main input[name=text]", "A-4711"+kb.Enter))
	b.Sees("Error or match")

	b.Press(fmt.Sprintf("main a[title=%q]", id))
	b.Sees("Its tree", "400 messages: 1 dead, 1 waiting, 398 succeeded")
	b.Follow("Show the tree")
	b.Sees("Tree of webhook "+id, "page 300 begins with <html>", "embed × 396")
	b.Until(`/^summary\s+waiting\s+closing job: waits for its cohort.s dead letters$/.test(document.querySelector('.waterfall').lastChild.innerText)`)
	b.Shot("tree")
	b.Click("Replay 1 dead letter")
	b.Press("#confirm-yes")
	b.Sees("Replaying 1 dead letter")
	held(2)
	if letters := sitetest.Of(s.Dead("q"), other+".0"); len(letters) != 1 || letters[0].Replays != 0 {
		t.Errorf("the dead letters of the other tree are %+v, want one that was not replayed", letters)
	}
	b.Press(fmt.Sprintf("main table a[title=%q]", dead))
	b.Sees("Dead letter", "Its tree")
	s.Must("dead", "drop", "q", dead)
	endedTree(s, id)

	endless := s.SendTo("q", "begin", "{}")
	b.Inspect("#/tree/"+id, "#/signals")
	b.Open("#/tree/" + endless)
	b.Click("Cancel the tree")
	b.Press("#confirm-yes")
	b.Sees("3 cancelled", "It was cancelled at")
}
