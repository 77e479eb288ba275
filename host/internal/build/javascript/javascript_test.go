package javascript

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// scriptCase is a project's h.ts, and how a message with {"n":7} ends. If there is no run, want is a part of the error.
type scriptCase struct{ script, want string }

// tryScripts builds each script in dir, beside the files.
func (w workshop) tryScripts(dir string, files map[string]string, cases ...scriptCase) {
	w.Helper()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			w.Fatal(err)
		}
	}
	for name, text := range files {
		write(name, text)
	}
	for _, tc := range cases {
		write("h.ts", tc.script)
		if m, err := w.Try(filepath.Join(dir, "h.ts"), ""); err == nil {
			w.Expect(m, message(`{"n":7}`), tc.want)
		} else if !strings.Contains(err.Error(), tc.want) {
			w.Errorf("%s\n got %v\nwant %s", tc.script, err, tc.want)
		}
	}
}

func TestTextOfAScriptDecidesNothing(t *testing.T) {
	const declaration = "const require = createRequire(import.meta.url)"
	newWorkshop(t).tryScripts(t.TempDir(), map[string]string{"one.json": "1"}, []scriptCase{
		{`export default async function (task) { console.log("rendering task.json"); return task.data }`, `success {"n":7}`},
		{`export default (j) => j[["da", "ta"].join("")].n`, "success 7"},
		{`export default { [["que", "ue"].join("")](b) { b.retryAll() } }`, "retry-after..."},
		{`export default () => "` + declaration + `"`, "success " + declaration},
		{`import { createRequire } from "module"; // ` + declaration + `
			const load = createRequire(import.meta.url);
			export default () => [load("./one.json"), ((load) => load("a"))(String), " load('b')"]`, `success [1,"a"," load('b')"]`},
		{"export default () => String.raw`\nA = class _A {\n`.length", "success 16"},
		{`const key = (f) => f.name;
			export default () => key(async function count({ a }: { a: 1 }): Promise<{}> {}) + "(function b() {})"`,
			"success count(function b() {})"},
		{`function body() {}; function fields() {}; export default () => body.name + fields.name`, "success bodyfields"},
	}...)
}

func TestProcessor(t *testing.T) {
	w := newWorkshop(t)
	w.Handler.Instances = "reuse"
	m := w.Start(w.Write("h.js", `
		const fatal = Object.assign(new Error("no"), { name: "UnrecoverableError" });
		const ways = {
			named() { throw fatal },
			async namedLater() { throw fatal },
			wrapped() { throw new Error("maybe", { cause: fatal }) },
			discard(job) { job.discard(); throw new Error("no") },
			copy: ({ id, ...rest }) => [rest.data, rest.name, typeof rest.log],
			json: (job) => JSON.parse(JSON.stringify(job)).data,
			signal: (job, signal) => signal.aborted,
			swallow(job) { try { job.moveToWaitingChildren() } catch {} },
			grant: (job) => fetch("https://a.example/" + job.name).catch(() => {}),
			own: (m) => fetch("https://a.example/").catch(() => console.log(m)),
			either: (m) => m.Records?.length ?? m.json().n,
			data: (job) => job.data,
		};
		export default (job, token, signal) => ways[job.header("way")](job, signal)`), "")
	for _, tc := range [][3]string{
		{"named", "", "permanent UnrecoverableError: no"},
		{"namedLater", "", "permanent UnrecoverableError: no"},
		{"discard", "", "permanent no"},
		{"wrapped", "", "retry maybe..."},
		{"copy", "7", `success [7,"job","function"]`},
		{"json", "7", "success 7"},
		{"either", `{"n":7}`, "success 7"},
		{"signal", "", "success false"},
		{"swallow", "", "permanent..."},
		{"grant", "", "permanent..."},
		{"own", "no JSON", "success"},
		{"data", "", "success {}"},
		{"data", "no JSON", "permanent decode the payload..."},
	} {
		w.Expect(m, message(tc[1], "way", tc[0]), tc[2])
	}
}

func TestUpdatedDataOutlastsATimeout(t *testing.T) {
	w := newWorkshop(t)
	w.Handler.Timeout = 3 * time.Second
	m := w.Start(w.Write("h.js", `export default (j) => j.updateData(2).then(() => new Promise((f) => setTimeout(f, 60000)))`), "")
	if r := w.Expect(m, message("1"), "retry..."); !r.KeepState || string(r.State) != "2" {
		t.Errorf("the state is %q, kept: %t; want 2, kept", r.State, r.KeepState)
	}
}

func TestProcessorIsNoLambda(t *testing.T) {
	const refused = "permanent a processor for BullMQ under a name..."
	newWorkshop(t).tryScripts(t.TempDir(), nil, []scriptCase{
		{`export async function handler(job) { console.log(job); if (job.name === "job") return 1 }`, refused},
		{`export const handler = (job) => job.data.n`, refused},
		{`export const handler = async (e) => e.data ?? structuredClone(e).Records[0].body`, `success {"n":7}`},
		{`export const handler = () => fetch("https://a.example/").catch(() => {})`, "permanent..."},
	}...)
}

func TestEnvOfAWorker(t *testing.T) {
	const worker = `export default { queue(b, env) {
		env.MINE = 1;
		const { AWS_REGION, TOKEN, SITE, MINE, NEXT } = { ...env };
		return NEXT.send([AWS_REGION, TOKEN, SITE, MINE, JSON.parse(JSON.stringify(Object.freeze(env))).AWS_REGION]);
	} }`
	const settings = `{ // the "site
		"vars": { "SITE": "//a,}", /* replaced */ "AWS_REGION": "old", }, "r2_buckets": [{ "binding": "FILES" },] }`
	w := newWorkshop(t)
	w.tryScripts(t.TempDir(), map[string]string{"wrangler.jsonc": settings},
		scriptCase{worker, `success -> q/next 0s ["eu-west-1","sesame","//a,}",1,"eu-west-1"]`})
	w.tryScripts(t.TempDir(), map[string]string{"wrangler.jsonc": "```json\n{}\n```"},
		scriptCase{worker, "wrangler.jsonc:1 is not JSON"}, scriptCase{"export default (m) => m.queue", "success q"})
}

func TestWorkerSendsBeforeARetry(t *testing.T) {
	w := newWorkshop(t)
	m := w.Start(w.Write("h.js", `export default { async queue(b, env) { await env.NEXT.send(1); b.retryAll() } }`), "")
	if r := w.Expect(m, message(""), "retry-after the consumer called retry -> q/next 0s 1"); !r.KeepSends {
		t.Error("the message is dropped, want it sent")
	}
}

func TestNodeEnv(t *testing.T) {
	const reads = `const top = process.env.NODE_ENV;
		export default () => { process.env.NODE_ENV += "!"; return top + " " + { ...process.env }.NODE_ENV }`
	const develops = `if (process.env.NODE_ENV !== "production") require("not-installed"); export default () => 1`
	w := newWorkshop(t)
	w.tryScripts(t.TempDir(), nil, scriptCase{reads, "success production production!"}, scriptCase{develops, "success 1"})
	w.Handler.Config["NODE_ENV"] = "staging"
	w.tryScripts(t.TempDir(), nil, scriptCase{reads, "success staging staging!"}, scriptCase{develops, `NODE_ENV is "staging"`})
}

func TestStartErrorIsWhole(t *testing.T) {
	newWorkshop(t).tryScripts(t.TempDir(), nil,
		scriptCase{`throw new Error("no prices\n  see the manual\n"); export default () => 1`, "no prices\n  see the manual"})
}

// withPackages returns a folder with the npm packages of testdata/moving.
func withPackages(t *testing.T) string { return withPackagesOf(t, "GUESTHAND_TEST_MOVING") }

func withPackagesOf(t *testing.T, variable string) string {
	installed := os.Getenv(variable)
	if installed == "" {
		t.Skip("needs " + variable + " from .make/libraries")
	}
	dir := t.TempDir()
	if err := os.Symlink(filepath.Join(installed, "node_modules"), filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestMovingNestJS(t *testing.T) {
	const classes = `import { Inject, Injectable, Module } from "@nestjs/common";
		@Injectable() class Prices {}
		@Injectable() class Orders { constructor(public prices: Prices) {} }
		@Injectable() class Named extends Orders { constructor(@Inject(Prices) prices: Prices) { super(prices) } }`
	dir := withPackages(t)
	newWorkshop(t).tryScripts(dir, map[string]string{
		"tsconfig.json": `{ "extends": "./base" }`,
		"base.json":     `{ "compilerOptions": { "experimentalDecorators": true, "emitDecoratorMetadata": true, } }`,
	}, []scriptCase{
		{classes + `@Module({ providers: [Prices, Named, { provide: "o", useFactory: () => new Orders(1) }] }) class Fine {}
			@Injectable() class Bills { constructor(@Inject(Prices) a, b: Prices) {} }
			@Module({ providers: [Bills] }) class App {}`, "emitDecoratorMetadata, which the constructor of Bills needs"},
		{`import { Worker } from "bullmq/dist/esm/classes/worker";
			new Worker("q", (job) => job.data.n)`, "success 7"},
	}...)
}

func TestMovingPrisma(t *testing.T) {
	dir := withPackages(t)
	newWorkshop(t).tryScripts(dir, nil, scriptCase{`import * as runtime from "@prisma/client/runtime/library";
		const Client = runtime.getPrismaClient({ // as prisma generate writes it
			runtimeDataModel: { models: { Note: { fields: [] } }, enums: {}, types: {} }, dirname: "/", relativePath: "",
			datasourceNames: ["db"], activeProvider: "postgresql", inlineDatasources: { db: { url: { value: "postgres://main" } } },
		});
		const db = new Client();
		export default () => db.note.count().catch(() => {})`, "permanent..."})
}

func TestLambdaVariables(t *testing.T) {
	const read = `const { AWS_LAMBDA_FUNCTION_NAME: a, LAMBDA_TASK_ROOT: b, AWS_DEFAULT_REGION: c, AWS_EXECUTION_ENV: d } = process.env;
		const handler = () => [a, b, c, d].join();`
	const set = "success job,/,eu-west-1,mine"
	w := newWorkshop(t)
	w.Handler.Config["AWS_EXECUTION_ENV"] = "mine"
	w.tryScripts(t.TempDir(), map[string]string{"other.js": read + `export { handler }`}, []scriptCase{
		{read + `export { handler }`, set},
		{read + `module.exports = { handler }`, set},
		{`export * from "./other.js"`, set},
		{read + `export default handler`, "success ,,,mine"},
	}...)
}
