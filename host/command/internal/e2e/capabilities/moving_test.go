package capabilities_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// endsAs waits for the end of a message, compares its history, and returns its last run.
func endsAs(s *sitetest.Site, id, want string) ledger.Row {
	s.T.Helper()
	var rows []ledger.Row
	hosttest.Eventually(s.T, 3*sitetest.Patience, "the end of "+id, func() bool {
		rows = s.Runs("--id", id)
		return len(rows) > 0 && rows[0].Final()
	})
	last := rows[0]
	if got := sitetest.History(rows, 0); got != want {
		s.T.Errorf("%s: %s (%s), want %s", id, got, last.Error, want)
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
	url := sitetest.RabbitURL(t)
	s := sitetest.New(t, sitetest.Embedded+sitetest.DatabaseQueue+celeryQueue(url)+
		"[store]\nbroker = 'b'\n[handlers.tasks]\nsend = ['celery']\nkv = {}\ndurable = true\n")
	s.Write("tasks.py", `import celery, guesthand
@celery.shared_task(bind=True, max_retries=1)
def first(self, retries):
    assert guesthand.kv.create(self.request.id, "")
    second.apply_async([retries], countdown=1)
    self.request.headers["changed"] = self.request.retries
    if self.request.retries < retries: raise self.retry(countdown=1)
@celery.shared_task(bind=True)
def second(self, n): return [n, self.request.parent_id]`)
	s.Must("build", "tasks.py", "-o", "plugins/tasks.wasm")
	s.Start()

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

	if run := endsAs(s, "later", "1 success/acked"); run.Started.Before(due) {
		t.Errorf("it ran at %s, before its eta %s", run.Started, due)
	}
	endsAs(s, "once", "1 retry-after/retried, 2 success/acked")
	endsAs(s, "always", "1 retry-after/retried, 2 permanent/dead")
	var seconds []string
	hosttest.Eventually(t, 3*sitetest.Patience, "the end of the second tasks", func() bool {
		drained := s.Drained("celery")
		seconds = nil
		for _, run := range s.Runs() {
			if run.Name == "tasks.second" {
				seconds = append(seconds, string(run.Result))
			}
		}
		return drained && len(seconds) >= 3
	})
	slices.Sort(seconds)
	if got, want := strings.Join(seconds, " "), `[0,"later"] [1,"once"] [9,"always"]`; got != want {
		t.Errorf("the second tasks have returned %s, want one for each first task: %s", got, want)
	}
	if run := endsAs(s, "pickle", "0 permanent/dead"); !strings.Contains(run.Error, "serialised with pickle") {
		t.Error(run.Error)
	}
}

func TestMovingRefusesFormat(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Embedded+sitetest.DatabaseQueue+"format = 'celery'\n")
	out, stderr, status := s.Do("check")
	if want := `cannot read "celery"; there is "celery" on rabbitmq, "celery" on redis`; status == 0 || !strings.Contains(out+stderr, want) {
		t.Errorf("status %d: %s%s", status, out, stderr)
	}
}

// A Lambda handler sees what AWS's SDK has sent to an emulator, also after a retry.
func TestMovingAttributes(t *testing.T) {
	t.Parallel()
	sqstest.Credentials()
	url := sqstest.StartEmulator(t).URL
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = 'sqs'\nregion = 'us-east-1'\nurl = %q\n", url)+
		sitetest.DatabaseQueue+"handler = 'h'\n")
	s.Write("h.mjs", `export async function handler({ Records: [r] }) {
  if (r.attributes.ApproximateReceiveCount === "1") return { batchItemFailures: [{ itemIdentifier: r.messageId }] };
  const all = Object.entries(r.messageAttributes).map(([name, a]) => [name, a.dataType, a.stringValue, a.binaryValue]);
  return [r.body, ...all, r.md5OfBody, r.md5OfMessageAttributes].join(" ");
}`)
	s.Must("build", "h.mjs", "-o", "plugins/h.wasm")
	s.Start()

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
	if run := endsAs(s, *sent.MessageId, "1 retry/retried, 2 success/acked"); string(run.Result) != want {
		t.Errorf("got %s\nwant %s", run.Result, want)
	}
}

func TestMovingWithLibrariesOfAWS(t *testing.T) {
	libraries := sitetest.MovingLibraries(t)
	for _, file := range []string{"powertools.ts", "powertools.py", "golang/main.go"} {
		t.Run(filepath.Ext(file)[1:], func(t *testing.T) {
			python := filepath.Join(libraries, "bin", "python")
			if file == "powertools.py" && exec.Command(python, "-c", "import aws_lambda_powertools").Run() != nil {
				t.Skipf("it needs %s -m pip install aws-lambda-powertools", python)
			}
			s := sitetest.New(t, sitetest.Embedded+sitetest.DatabaseQueue+"[handlers.h]\nstart_timeout = '2m'\n")
			s.BuildMoved(libraries, file, "h")
			s.Start()
			endsAs(s, s.SendTo("q", "h", `{"attempts":1}`), "1 success/acked")
			endsAs(s, s.SendTo("q", "h", `{"attempts":2}`), "1 retry/retried, 2 success/acked")
			endsAs(s, s.SendTo("q", "h", `{"attempts":9}`), "1 retry/retried, 2 retry/retried, 3 retry/dead")
		})
	}
}

func TestMovingWithTheTracerOfPowertools(t *testing.T) {
	libraries := sitetest.MovingLibraries(t)
	s := sitetest.New(t, sitetest.Embedded+sitetest.DatabaseQueue+"[handlers.h]\nstart_timeout = '2m'\n")
	s.BuildMoved(libraries, "tracer.ts", "h")
	s.Says("invoke plugins/h.wasm --payload x", 0, `result    ["work","a","b",null]`)
}

// Celery itself sends 1,000 tasks of a Django project, and its worker gets one back on a queue that has not moved.
func TestMovingWithCelery(t *testing.T) {
	libraries, url := sitetest.MovingLibraries(t), sitetest.RabbitURL(t)
	s, db := sitetest.NewDatabaseSite(t, "CREATE TABLE shop_booking (id serial, number int, retries int, early bool)",
		celeryQueue(url)+"[queues.old]\nbroker = 'rabbit'\nformat = 'celery'\n[store]\nbroker = 'b'\n"+
			"[handlers.tasks]\nsql = { database = 'main', transaction = true }\nsend = ['old']\n"+
			"memory = '128MiB'\nstart_timeout = '2m'\n")
	s.Restless("Celery's producer takes the tasks of the paused queue")
	s.BuildMoved(libraries, "site/proj/celery.py", "tasks")
	s.Start()
	if out := s.Must("inspect", s.Plugin("tasks.wasm")); strings.Contains(out, "every message starts an instance") {
		t.Fatalf("the handler has no image:\n%s", out)
	}
	s.Must("pause", "old")

	ctx, cancel := context.WithTimeout(t.Context(), 5*sitetest.Patience)
	defer cancel()
	c := exec.CommandContext(ctx, filepath.Join(libraries, "bin", "python"), filepath.Join(s.Dir, "site", "produce.py"))
	c.Env = append(os.Environ(), "BROKER="+url, "CELERY_SKIP_CHECKS=1")
	if out, err := c.CombinedOutput(); err != nil || !strings.Contains(string(out), "noted 1000") {
		t.Fatalf("%v\n%s", err, out)
	}
	hosttest.Eventually(t, 5*sitetest.Patience, "all rows", func() bool {
		return db.Query("SELECT count(DISTINCT number)::text FROM shop_booking") == "1000" && s.Drained("celery")
	})
	const sums = "SELECT concat_ws(' ', count(*), sum(retries), sum(early::int)) FROM shop_booking"
	if got := db.Query(sums); got != "1000 100 0" {
		t.Errorf("rows, retries and early runs: %s", got)
	}
	dead := s.Must("dead", "list", "celery", "--json")
	if strings.Count(dead, "\n") != 1 || !strings.Contains(dead, "with pickle") {
		t.Errorf("dead letters: %s", dead)
	}
}
