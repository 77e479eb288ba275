package build_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/build/golang"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
	"github.com/guesthand/guesthand/host/internal/build/python"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var languages = []build.Language{javascript.Language, python.Language, golang.Language}

// newWorkshop returns a workshop for all languages. Each of its runs begins with an empty bucket.
func newWorkshop(t testing.TB) *buildtest.Workshop {
	w := buildtest.New(t, languages...)
	w.NewBucket = func() drivers.Bucket {
		kv := w.Handler.KV
		if kv == nil {
			return nil
		}
		d, err := memdriver.Open(t.Context(), memdriver.Options{})
		if err != nil {
			t.Fatal(err)
		}
		bucket, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: kv.BucketName("job")})
		if err != nil {
			t.Fatal(err)
		}
		return bucket
	}
	return w
}

var message = buildtest.Message

const sqsRecord = `{"messageId": "m1", "receiptHandle": "m1", "body": "event", "eventSource": "aws:sqs",
	"md5OfBody": "4119639092e62c55ea8be348e4d9260d", "md5OfMessageAttributes": "a23d8caec11253b716efe58842b10011",
	"awsRegion": "eu-west-1", "eventSourceARN": "arn:aws:sqs:eu-west-1:000000000000:q",
	"attributes": {"ApproximateReceiveCount": "2", "SentTimestamp": "1700000000000", "SenderId": "000000000000",
		"ApproximateFirstReceiveTimestamp": "1700000000000", "MessageGroupId": "g", "SequenceNumber": "9"},
	"messageAttributes": {
		"Shop": {"dataType": "String", "stringValue": "Köln", "stringListValues": [], "binaryListValues": []},
		"n": {"dataType": "Number", "stringValue": "42", "stringListValues": [], "binaryListValues": []},
		"raw": {"dataType": "Binary", "binaryValue": "/wA=", "stringListValues": [], "binaryListValues": []}}}`

func TestLambda(t *testing.T) {
	buildtest.SkipIfShort(t)
	const context = `success [true,"job","b015662c-5601-411f-8f24-3bea77e4290c"]`
	for file, own := range map[string]map[string]string{
		"lambda.cjs": {"context": context, "callback": "success late", "callbackError": "retry too late...",
			"noPromise": "success -> q/later 0s x", "noWait": "success now", "replace": "success other"},
		"app.py": {"context": context, "spread": "success [10,1.5]", "copy": "success [10]",
			"pop": `success ["eu-west-1",null]`, "bytes": "retry the handler reports...",
			"words": `success no "itemIdentifier"`, "caught": "permanent ..."},
		"lambdago/main.go": {"context": `success [true,null,"init main"]`, "nil": "success", "name": `success ["job"]`,
			"caught": "permanent the handler went on after a refusal...",
			"reader": "retry the handler reports...", strings.Repeat("x", 5000) + "\xff": "permanent the payload..."},
	} {
		t.Run(filepath.Ext(file)[1:], func(t *testing.T) {
			w := newWorkshop(t)
			const reported = "retry the handler reports the message in batchItemFailures"
			for _, w.Handler.Instances = range []string{"fresh", "reuse"} {
				m := w.Start("testdata/"+file, "")
				w.ExpectAll(m, own)
				w.ExpectAll(m, map[string]string{"ok": `success {"batchItemFailures":[]}`, "report": reported,
					"stranger": reported, "fail": "retry out of stock...", "\xff": "permanent the payload is not UTF-8..."})
				r := w.Expect(m, message("event", "Guesthand-Job", "job", "Shop", "Köln", "n", "42", "raw", "/wA=",
					"Sqs-Message-Group-Id", "g",
					"Sqs-Details", `{"types":{"n":"Number","raw":"Binary"},"system":{"SequenceNumber":"9"}}`), "success...")
				var both [2]any
				err := json.Unmarshal(fmt.Appendf(nil, "[%s,%s]", r.Output, sqsRecord), &both)
				if err != nil || !reflect.DeepEqual(both[0], both[1]) {
					t.Errorf("the handler got the record %s (error %v), want %s", r.Output, err, sqsRecord)
				}
			}
		})
	}
}

func TestWorker(t *testing.T) {
	w := newWorkshop(t)
	w.ExpectAll(w.Start("testdata/worker/src/index.mjs", ""), map[string]string{
		`{"way":"nothing"}`: "success",
		"retry":             "retry-after 10s the consumer called retry",
		"retryAll":          "retry-after the consumer called retry",
		"ackFirst":          "success",
		"fail":              "retry out of stock at fail (index.mjs:8)",
		"wait":              `success -> q/next 0s "m1"`,
		"waitFails":         "retry out of stock...",
		"refused":           "retry send to other: not granted...",
		"env":               `success -> mails/mails 2s ["eu-west-1","sesame",3,null]`,
		"kv":                `success -> q/next 0s [{"value":[1,2],"metadata":{"by":"me"}},null,null]`,
		"list":              "permanent SEEN.list is not supported...",
		"r2":                "permanent env.FILES (r2_buckets) is not supported...",
		"unbound":           "retry env.OTHER is not set (for a binding...",
	})
}

func TestCelery(t *testing.T) {
	w := newWorkshop(t)
	w.Handler.Instances = "reuse" // a request must not outlive its message
	m := w.Start("testdata/celery/proj/celery.py", "")
	const embed = `{},{"callbacks":null,"errbacks":null,"chain":null,"chord":null}]`
	do := func(way string, headers ...string) engine.Input {
		return message(`[["`+way+`"],`+embed, append(headers, "task", "do")...)
	}
	for way, want := range map[string]string{
		"retry":   "retry-after 10s ValueError: busy",
		"swallow": "retry-after 3m0s the task asked for a retry",
		"ignore":  "success",
		"reject":  "reject not mine",
		"requeue": "delay not mine",
		"delay":   `success -> mails/billing.tasks.show 3s [[{"__type__":"decimal","__value__":"1.5"}],` + embed,
		"group":   "success -> q/do 0s [[0]," + embed + " -> q/do 0s [[1]," + embed,
		"chain":   "permanent a chain is not supported...",
		"get":     "permanent AsyncResult.get is not supported: there is no result backend...",
		"other":   "permanent do: KeyError: 'other' at do (proj/tasks.py:34)",
	} {
		w.Expect(m, do(way), want)
	}
	w.Expect(m, do("retry", "retries", "1"), "permanent do: ValueError: busy...")
	w.Expect(m, do("swallow", "retries", "1"), "permanent do: MaxRetriesExceededError...")
	w.Expect(m, do("group", "Guesthand-Job", "job"), "success -> q/job ...")
	w.Expect(m, do("ignore", "expires", "2001-01-01T00:00:00+00:00"), "permanent the task expired at 2001...")
	w.Expect(m, do("ignore", "expires", "2001-01-01T00:00:00", "Guesthand-Replays", "1"), "success")
	w.Expect(m, do("ignore", "expires", "2201-01-01T00:00:00", "eta", ""), "success")
	w.Expect(m, do("ignore", "eta", time.Now().Add(time.Hour).Format(time.RFC3339)), "delay 5...")
	again := do("replace", "id", "t1", "shop", "7")
	again.State = w.Expect(m, again, "retry-after 1s...").State
	w.Expect(m, again, `success ["t1",1,{"shop":"7"}]`)

	const caught = "permanent the handler went on after a refusal, so its work is not complete: "
	const plain = `, {"callbacks": null, "errbacks": null, "chain": null, "chord": null}]`
	for _, tc := range [][3]string{
		{"billing.tasks.show", `[[{"__type__":"date","__value__":"2026-05-02"}],{"a":1},{}]`,
			"success ((datetime.date(2026, 5, 2),), {'a': 1})"},
		{"billing.tasks.show", `[[],{},{"chain":[{}]}]`, "permanent a chain is not supported..."},
		{"billing.tasks.show", `[[],{},{"chord":{"task":"a"}}]`, "permanent a chord is not supported..."},
		{"billing.tasks.show", "\x80\x04", "permanent pickle is not supported..."},
		{"billing.tasks.show", `[[1], {"a": 2}` + plain, "success ((1,), {'a': 2})"},
		{"billing.tasks.show", `[["Köln"], {}` + plain, "success (('Köln',), {})"},
		{"billing.tasks.show", `[[{"__type__": "bytes", "__value__": "a"}], {}` + plain, "success ((b'a',), {})"},
		{"billing.tasks.show", `[[], {}]` + plain, "permanent decode the task's arguments..."},
		{"billing.tasks.show", "[1,2]", "permanent the payload is not a task's..."},
		{"proj.tasks.pick", `{"items":{}}`, "retry-after 6s KeyError: 0..."},
		{"proj.tasks.pick", `{"items":[]}`, "permanent proj.tasks.pick: IndexError..."},
		{"proj.tasks.watched", "", "success 7 -> mails/billing.tasks.show 0s [[7],..."},
		{"proj.tasks.careless", `{"way":"revoke"}`, caught + "Celery.control.revoke is not supported..."},
		{"proj.tasks.careless", `{"way":"forbidden"}`, caught + `send does not list "forbidden"...`},
		{"lost", "", "permanent there is no task lost; the header task must be one of billing.tasks.show, do,..."},
	} {
		w.Expect(m, message(tc[1], "task", tc[0]), tc[2])
	}
}

// The build finds out what a script was written for.
func TestShapes(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	const task = "\n@app.task\ndef handle(n): return n"
	for _, tc := range []struct{ file, handler, script, want string }{
		{"h.ts", "", "export const handler = async (e: any) => e.Records[0].body", `success {"n":7}`},
		{"h.js", "h.main", "export const main = async (e) => e.Records.length", "success 1"},
		{"h.js", "mian", "export const main = () => {}", "exports no function mian"},
		{"h.js", "", "export const handler = (m) => m.queue; export default handler", "success q"},
		{"h.js", "", "export default (e) => e.Records?.length", "permanent message.Records is not supported..."},
		{"h.js", "default", "export default (e) => e.Records?.length", "success 1"},
		{"h.js", "", `import { WorkerEntrypoint, env } from "cloudflare:workers";
			export default class extends WorkerEntrypoint { queue(b) { return this.env.NEXT.send([b.queue, env.TOKEN]) } }`,
			`success -> q/next 0s ["q","sesame"]`},
		{"h.js", "", "module.exports = async (j) => ({ ...j.data, [j.name]: j.attemptsMade })", `success {"n":7,"job":1}`},
		{"h.js", "", `import { UnrecoverableError } from "bullmq";
			export default async (j) => { await j.updateProgress(5); throw new UnrecoverableError("at " + j.progress) }`,
			"permanent at 5"},
		{"h.js", "", "export default (m) => { m.data = 1; return m.data }", "success 1"},
		{"h.js", "", `import { Console } from "node:console"; // as Powertools' logger does
			export const handler = () => new Promise((write) => new Console({ stdout: { write } }).warn("%d left", 2))`,
			"success 2 left"},
		{"h.js", "", "export default (m) => m.Records ?? m.json().n", "success 7"},
		{"h.js", "", "export default (m) => m.job + JSON.stringify(m)", `success job{"id":"m1","data":{"n":7},...`},
		{"h.js", "", "class Request { me = this }; export const handler = (e, c, done) => new Request(done())", "success"},
		{"h.py", "", "def handle(a, b): return 3\ndef lambda_handler(e, c): return handle(e, c)", "success 3"},
		{"h.py", "", `import celery, guesthand
@celery.shared_task()
def early(n): raise guesthand.Retry(str(n))
class Base(celery.Task):
    def __call__(self, n): return self.run(n + 1)
    def on_failure(self, *args): raise Exception("given up")
app = celery.Celery(task_cls=Base)
@celery.signals.task_prerun.connect
def handler(sender, task_id, **more): pass`, "retry 8"},
		{"h.py", "handle", "def handle(event, context): return len(event['Records'])", "success 1"},
		{"h.py", "", "import celery\napp = celery.Celery()" + task, "success 7"},
		{"h.py", "", "import celery\napp = celery.Celery(backend='rpc://')" + task, "a result backend is not supported"},
		{"h.py", "", "import celery\napp = celery.Celery()\napp.conf.task_serializer = 'pickle'" + task, "pickle is not"},
	} {
		m, err := w.Try(w.Write(tc.file, tc.script), tc.handler)
		if err == nil {
			w.Expect(m, message(`{"n":7}`), tc.want)
		} else if !strings.Contains(err.Error(), tc.want) {
			t.Errorf("the build and start of %s = %v, want %s", tc.script, err, tc.want)
		}
	}
}

func TestBullMQOptions(t *testing.T) {
	w := newWorkshop(t)
	m := w.Start(w.Write("h.js", `import { FlowProducer, Queue, QueueEvents } from "bullmq";
		const mails = new Queue("{Mails}"), flows = new FlowProducer(), events = new QueueEvents("q");
		export default async (job) => {
			if (job.data.fail) throw new Error("no");
			if (job.data.flow) await flows.add({});
			if (job.data.listen) events.on("completed", () => {});
			if (job.data.count) await mails.getJobCounts();
			await mails.addBulk([{ name: "a", data: 1, opts: job.data }]).catch(() => {});
		}`), "")
	const caught = "permanent the handler went on after a refusal, so its work is not complete: BullMQ's option "
	w.ExpectAll(m, map[string]string{
		`{"delay":2000,"removeOnFail":5}`:             "success -> mails/a 2s 1",
		`{"repeat":{"every":5}}`:                      caught + "repeat...",
		`{"lifo":true}`:                               caught + "lifo...",
		`{"deduplication":{"id":"a","replace":true}}`: caught + "deduplication.replace...",
		`{"flow":true}`:                               "permanent BullMQ's FlowProducer.add is not supported...",
		`{"listen":true}`:                             "permanent listening to BullMQ's QueueEvents is not supported...",
		`{"count":true}`:                              "permanent BullMQ's Queue.getJobCounts is not supported...",
	})
	r := w.Expect(m, message(`{"priority":9,"attempts":5,"backoff":{"type":"exponential","delay":3000},"jobId":"a"}`), "success...")
	if len(r.Sends) != 1 {
		t.Fatalf("the run has sent %d messages, want 1", len(r.Sends))
	}
	added := message(`{"fail":true}`)
	added.Headers = r.Sends[0].Message.Headers
	if got, _ := added.Headers.Get("Guesthand-Priority"); got != "low" {
		t.Errorf("the priority is %q, want low", got)
	}
	w.Expect(m, added, "retry-after 6s no")

	w.Handler.KV = nil
	w.Expect(w.Start(w.Write("h.js", `export default () => 1`), ""), added, "retry the options jobId and deduplication need kv...")
}

func TestLambdaOnAScheduleAndOnARealQueue(t *testing.T) {
	buildtest.SkipIfShort(t)
	const arn = "arn:aws:sqs:us-east-2:123456789012:Prod-Refunds"
	w := newWorkshop(t)
	scripts := []string{
		w.Write("h.mjs", `export const handler = async (e, c) => e.keys ? Object.keys(e) :
			[e.size ?? 0, e.source ?? "", ...(e.Records ? [e.Records[0].body, e.Records[0].eventSourceARN] : [])]`),
		w.Write("h.py", `def lambda_handler(e, c):
    records = [e["Records"][0]["body"], e.get("Records")[0]["eventSourceARN"]] if "Records" in e else []
    return list(e) if e.get("keys") else [e.get("size", 0), e.get("source", ""), *records]`),
	}
	for _, file := range append(scripts, "testdata/scheduledgo/main.go") {
		m := w.Start(file, "")
		expect := func(payload, schedule, want string) {
			in := message(payload)
			in.QueueARN = arn
			if schedule != "" {
				in.Headers.Set("Schedule-Name", schedule)
			}
			w.Expect(m, in, "success "+strings.ReplaceAll(want, "ARN", arn))
		}
		expect(`{"size":2}`, "", `[0,"","{\"size\":2}","ARN"]`)
		expect(`{"size":2}`, "fill", `[2,"","{\"size\":2}","ARN"]`)
		expect(`{"size":2,"Records":null}`, "fill", `[2,""]`)
		expect("", "fill", `[0,"aws.events","","ARN"]`)
		expect("{text", "fill", `[0,"","{text","ARN"]`)
		if slices.Contains(scripts, file) {
			expect(`{"keys":true}`, "fill", `["keys"]`)
		}
	}
	built := w.Build(build.Request{File: scripts[0]})
	if got := built.Report.Config("job"); !strings.Contains(got, "\nconcurrency = 1 ") || !strings.Contains(got, "[queues.job]") {
		t.Errorf("build suggests\n%s\nwant a queue and the concurrency", got)
	}
}
