package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/ledger"
)

// endsAs waits for the end of a message, compares its history, and returns its last run.
func (s *site) endsAs(id, want string) ledger.Row {
	s.t.Helper()
	var rows []ledger.Row
	hosttest.Eventually(s.t, 3*patience, "the end of "+id, func() bool {
		rows = s.runs("--id", id)
		return len(rows) > 0 && rows[0].Final()
	})
	last := rows[0]
	if got := history(rows, 0); got != want {
		s.t.Errorf("%s: %s (%s), want %s", id, got, last.Error, want)
	}
	return last
}

func celeryQueue(url string) string {
	return fmt.Sprintf("[brokers.rabbit]\ndriver = 'rabbitmq'\nurl = %q\n"+
		"[queues.celery]\nbroker = 'rabbit'\nformat = 'celery'\nhandler = 'tasks'\n", url)
}

// A queue reads Celery's protocol. Its durable task repeats no write in a retry, and still counts its retries.
func TestMovingCeleryQueue(t *testing.T) {
	t.Parallel()
	url := rabbitURL(t)
	s := newSite(t, embedded+databaseQueue+celeryQueue(url)+
		"[store]\nbroker = 'b'\n[handlers.tasks]\nsend = ['celery']\nkv = {}\ndurable = true\n")
	s.write("tasks.py", `import celery, guesthand
@celery.shared_task(bind=True, max_retries=1)
def first(self, retries):
    assert guesthand.kv.create(self.request.id, "")
    second.apply_async([retries], countdown=1)
    self.request.headers["changed"] = self.request.retries
    if self.request.retries < retries: raise self.retry(countdown=1)
@celery.shared_task(bind=True)
def second(self, n): return [n, self.request.parent_id]`)
	s.must("build", "tasks.py", "-o", "plugins/tasks.wasm")
	s.start()

	conn, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.QueueDeclare("celery", true, false, false, false, nil) // as Celery does
	}
	if err != nil {
		t.Fatal(err)
	}
	send := func(id, contentType string, retries int, eta any) {
		if err := ch.PublishWithContext(t.Context(), "", "celery", false, false, amqp.Publishing{
			Headers:     amqp.Table{"task": "tasks.first", "id": id, "eta": eta, "expires": nil, "retries": 0},
			ContentType: contentType, ReplyTo: "nobody", Body: fmt.Appendf(nil, "[[%d], {}, {}]", retries),
		}); err != nil {
			t.Fatal(err)
		}
	}
	due := time.Now().Add(4 * time.Second).Truncate(time.Second)
	send("later", "application/json", 0, due.Format(time.RFC3339))
	send("once", "application/json", 1, nil)
	send("always", "application/json", 9, nil)
	send("pickle", "application/x-python-serialize", 0, nil)

	if run := s.endsAs("later", "1 success/acked"); run.Started.Before(due) {
		t.Errorf("it ran at %s, before its eta %s", run.Started, due)
	}
	s.endsAs("once", "1 retry-after/retried, 2 success/acked")
	if run := s.endsAs("once.0", "1 success/acked"); string(run.Result) != `[1,"once"]` {
		t.Errorf("the second task returned %s", run.Result)
	}
	if runs := s.runs("--id", "once.r1.0"); len(runs) > 0 {
		t.Error("the durable task has also sent the second one before its retry")
	}
	s.endsAs("always", "1 retry-after/retried, 2 permanent/dead")
	if run := s.endsAs("pickle", "0 permanent/dead"); !strings.Contains(run.Error, "serialised with pickle") {
		t.Error(run.Error)
	}
}

func TestMovingRefusesFormat(t *testing.T) {
	t.Parallel()
	s := newSite(t, embedded+databaseQueue+"format = 'celery'\n")
	out, talk, status := s.do("check")
	if want := `cannot read "celery"; there is "celery" on rabbitmq`; status == 0 || !strings.Contains(out+talk, want) {
		t.Errorf("status %d: %s%s", status, out, talk)
	}
}

// A Lambda handler sees what AWS's SDK has sent to an emulator, also after a retry.
func TestMovingAttributes(t *testing.T) {
	t.Parallel()
	sqstest.Credentials()
	url := sqstest.StartEmulator(t).URL
	s := newSite(t, fmt.Sprintf("[brokers.b]\ndriver = 'sqs'\nregion = 'us-east-1'\nurl = %q\n", url)+
		databaseQueue+"handler = 'h'\n")
	s.write("h.mjs", `export async function handler({ Records: [r] }) {
  if (r.attributes.ApproximateReceiveCount === "1") return { batchItemFailures: [{ itemIdentifier: r.messageId }] };
  const all = Object.entries(r.messageAttributes).map(([name, a]) => [name, a.dataType, a.stringValue, a.binaryValue]);
  return [r.body, ...all, r.md5OfBody, r.md5OfMessageAttributes].join(" ");
}`)
	s.must("build", "h.mjs", "-o", "plugins/h.wasm")
	s.start()

	settings, err := config.LoadDefaultConfig(t.Context(), config.WithBaseEndpoint(url))
	if err != nil {
		t.Fatal(err)
	}
	client := sqs.NewFromConfig(settings)
	queue, err := client.GetQueueUrl(t.Context(), &sqs.GetQueueUrlInput{QueueName: aws.String("guesthand_q")})
	if err != nil {
		t.Fatal(err)
	}
	sent, err := client.SendMessage(t.Context(), &sqs.SendMessageInput{
		QueueUrl: queue.QueueUrl, MessageBody: aws.String("tea"),
		MessageAttributes: map[string]types.MessageAttributeValue{
			"city": {DataType: aws.String("String"), StringValue: aws.String("Köln")},
			"n":    {DataType: aws.String("Number.int"), StringValue: aws.String("42")},
			"raw":  {DataType: aws.String("Binary"), BinaryValue: []byte{0xff, 0}},
			"tags": {DataType: aws.String("String.Array"), StringValue: aws.String(`["a", "b"]`)},
		}})
	if err != nil {
		t.Fatal(err)
	}
	want := `tea city,String,Köln, n,Number.int,42, raw,Binary,,/wA= tags,String.Array,["a", "b"], ` +
		*sent.MD5OfMessageBody + " " + *sent.MD5OfMessageAttributes
	if run := s.endsAs(*sent.MessageId, "1 retry/retried, 2 success/acked"); string(run.Result) != want {
		t.Errorf("got %s\nwant %s", run.Result, want)
	}
}

// movingLibraries returns a folder with node_modules, and with bin/python and its packages.
func movingLibraries(t *testing.T) string {
	return provided(t, "GUESTHAND_TEST_MOVING")
}

// buildMoved copies testdata/moving, and builds one of its files for a job.
func (s *site) buildMoved(libraries, file, job string) {
	s.t.Helper()
	if err := os.CopyFS(s.dir, os.DirFS("testdata/moving")); err != nil {
		s.t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(libraries, "node_modules"), filepath.Join(s.dir, "node_modules")); err != nil {
		s.t.Fatal(err)
	}
	c := s.command("build", file, "-o", s.plugin(job+".wasm"))
	c.Env = append(c.Env, "VIRTUAL_ENV="+libraries)
	if out, err := c.CombinedOutput(); err != nil {
		s.t.Fatalf("build %s: %v\n%s", file, err, out)
	}
}

func TestMovingWithLibrariesOfAWS(t *testing.T) {
	libraries := movingLibraries(t)
	for _, file := range []string{"powertools.ts", "powertools.py", "golang/main.go"} {
		t.Run(filepath.Ext(file)[1:], func(t *testing.T) {
			python := filepath.Join(libraries, "bin", "python")
			if file == "powertools.py" && exec.Command(python, "-c", "import aws_lambda_powertools").Run() != nil {
				t.Skipf("it needs %s -m pip install aws-lambda-powertools", python)
			}
			s := newSite(t, embedded+databaseQueue+"[handlers.h]\nstart_timeout = '2m'\n")
			s.buildMoved(libraries, file, "h")
			s.start()
			s.endsAs(s.sendTo("q", "h", `{"attempts":1}`), "1 success/acked")
			s.endsAs(s.sendTo("q", "h", `{"attempts":2}`), "1 retry/retried, 2 success/acked")
			s.endsAs(s.sendTo("q", "h", `{"attempts":9}`), "1 retry/retried, 2 retry/retried, 3 retry/dead")
		})
	}
}

// Celery itself sends 1,000 tasks of a Django project, and its worker gets one back on a queue that has not moved.
func TestMovingWithCelery(t *testing.T) {
	libraries, url := movingLibraries(t), rabbitURL(t)
	s, db := newDatabaseSite(t, "CREATE TABLE shop_booking (id serial, number int, retries int, early bool)",
		celeryQueue(url)+"[queues.old]\nbroker = 'rabbit'\nformat = 'celery'\n[store]\nbroker = 'b'\n"+
			"[handlers.tasks]\nsql = { database = 'main', transaction = true }\nsend = ['old']\n"+
			"memory = '128MiB'\nstart_timeout = '2m'\n")
	s.buildMoved(libraries, "site/proj/celery.py", "tasks")
	s.start()
	if out := s.must("inspect", s.plugin("tasks.wasm")); strings.Contains(out, "every message starts an instance") {
		t.Fatalf("the handler has no image:\n%s", out)
	}
	s.must("pause", "old")

	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	defer cancel()
	c := exec.CommandContext(ctx, filepath.Join(libraries, "bin", "python"), filepath.Join(s.dir, "site", "produce.py"))
	c.Env = append(os.Environ(), "BROKER="+url, "CELERY_SKIP_CHECKS=1")
	if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "noted 1000") {
		t.Fatalf("%v\n%s", err, out)
	}
	hosttest.Eventually(t, 5*patience, "all rows", func() bool {
		return db.Query("SELECT count(DISTINCT number)::text FROM shop_booking") == "1000" && s.drained("celery")
	})
	const sums = "SELECT concat_ws(' ', count(*), sum(retries), sum(early::int)) FROM shop_booking"
	if got := db.Query(sums); got != "1000 100 0" {
		t.Errorf("rows, retries and early runs: %s", got)
	}
	dead := s.must("dead", "list", "celery", "--json")
	if strings.Count(dead, "\n") != 2 || !strings.Contains(dead, "with pickle") || !strings.Contains(dead, "a chain") {
		t.Errorf("dead letters: %s", dead)
	}
}
