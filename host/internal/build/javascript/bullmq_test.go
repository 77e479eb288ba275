package javascript

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

const bullMQ = `import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq"; const mails = new Queue("{Mails}");`

func TestBullMQWorkers(t *testing.T) {
	w := newWorkshop(t)
	w.tryScripts(t.TempDir(), nil, []scriptCase{
		{bullMQ + `new Worker("other", () => 1); new Worker("Q", (j) => j.queueName + j.data.n)`, "success Q7"},
		{bullMQ + `export const handler = (j) => j.data.n; new Worker("q", handler)`, "success 7"},
		{bullMQ + `new Worker("q", () => new Response("", { status: 500 }))`, "success {}"},
		{bullMQ + `new Worker("q", () => fetch("https://a.example/").catch(() => {}))`, "permanent..."},
		{bullMQ + `new Worker("q", () => 1).pause()`, "delay 1s the Worker is paused"},
		{bullMQ + `new Worker("q", () => { throw "no" }).on("failed", async (j) => { await 0; await mails.add("dead", j.data) })`,
			`retry no -> mails/dead 0s {"n":7}`},
		{bullMQ + `new Worker("other", () => 1)`, `retry the script has no Worker for the queue "q", only for: other`},
		{bullMQ + `new Worker("q", () => 1); new Worker("q", () => 2, { prefix: "b" })`, "differ only in their prefix"},
		{bullMQ + `new Worker("q", () => 1); new Worker("q", () => 2).close()`, "success 1"},
		{bullMQ + `new Worker("q", () => mails.add("a", 1, { delay: "5m" }))`, "retry TypeError: delay must be..."},
		{bullMQ + `new Worker("q", "./file.js")`, "import the processor's file"},
		{bullMQ + `new Worker("mails", () => 1)`, `would both be the host's queue "mails"`},
		{bullMQ + `export function start() { new Worker("q", () => 1) }`, "name one of start with --processor"},
		{bullMQ + `export default () => { new Worker("q", () => 1) }`, "permanent a default export that only starts a Worker..."},
		{bullMQ + `(async () => { await 0; throw new Error("no database") })()`, "no database"},
		{bullMQ + `setTimeout(() => new Worker("q", () => 1), 50)`, `set instances = "worker"`},
		{bullMQ + `require("http").createServer().listen(80, () => new Worker("q", () => 1))`, "success 1"},
		{`export default () => { require("http").createServer().listen(80) }`, "retry http.Server.listen is not available..."},
	}...)
}

func TestNamedProcessor(t *testing.T) {
	w := newWorkshop(t)
	const sweep = `export const sweep = (job) => job.name + job.data.n + process.env.LAMBDA_TASK_ROOT`
	for script, how := range map[string]build.Request{
		sweep: {Processor: "sweep"},
		`import type { Job } from "bullmq";` + sweep: {Handler: "sweep"},
	} {
		how.File = w.Write("h.ts", script)
		built := w.Link(how)
		if got := fmt.Sprint(built.Report.Jobs, built.Err); got != "[{sweep   false}] <nil>" {
			t.Fatalf("the jobs and the error are %s, want only the job sweep", got)
		}
		m := w.MustLoad(built.Wasm)
		w.Expect(m, message(`{"n":7}`), "success job7undefined")
	}
}

func TestRequirePassedOn(t *testing.T) {
	const create = `import { createRequire } from "node:module";`
	newWorkshop(t).tryScripts(t.TempDir(), map[string]string{
		"chunk.mjs": create + `export const load = createRequire(import.meta.url)`,
	}, []scriptCase{
		{create + `const require = createRequire(import.meta.url), load = ((f) => f)(require);
			export default () => load("node:os").EOL.length`, "success 1"},
		{`import { load } from "./chunk.mjs"; export default () => load("path").sep`, "success /"},
	}...)
}

func TestImportWithoutInterop(t *testing.T) {
	newWorkshop(t).tryScripts(t.TempDir(), map[string]string{
		"tsconfig.json": `{ "compilerOptions": { "module": "CommonJS" } }`,
		"list.json":     "[1, 2]",
	}, scriptCase{`import * as list from "./list.json"; import * as Emitter from "events";
		export default () => [list.join("+"), new Emitter().emit("a")]`, `success ["1+2",false]`})
}

// The types come from another file, and one class has the name of another.
func TestNestJSProcessors(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	w.tryScripts(withPackagesOf(t, "GUESTHAND_TEST_BULLMQ"), map[string]string{
		"tsconfig.json": `{ "compilerOptions": { "module": "commonjs", "target": "es2021", "lib": ["es2021"],
			"experimentalDecorators": true, "emitDecoratorMetadata": true } }`,
		"prices.ts": `import { Injectable } from "@nestjs/common";
			export enum Unit { Cent = "cent" }
			export interface Offer {}
			@Injectable() export class Logger {
				place() { return /prices\.ts:\d+/.exec(new Error().stack)[0] }
			}`,
	}, scriptCase{`import { InjectQueue, OnWorkerEvent, Processor, WorkerHost } from "@nestjs/bullmq";
		import { Job, Queue } from "bullmq";
		import * as pino from "pino";
		import { Logger, Offer, Unit } from "./prices";
		export { Logger };
		const log = pino({ transport: { target: "pino-pretty" } });
		@Processor("q") export class Orders extends WorkerHost {
			constructor(private logger: Logger, @InjectQueue("mails") private mails: Queue) { super() }
			async process(job: Job) {
				log.info("working");
				const types = Reflect.getMetadata("design:paramtypes", this, "done").slice(1);
				return [this.logger.place(), Logger.name, ...types.map((t) => t.name)].join(" ");
			}
			@OnWorkerEvent("completed") done(job: Job, unit: Unit, offer: Offer) { this.mails.add("bill", job.data) }
		}`, `success prices.ts:5 Logger String Object -> mails/bill 0s {"n":7}`})
}

func TestNestJSFailsAfterItsWorkersHaveStarted(t *testing.T) {
	buildtest.SkipIfShort(t)
	w := newWorkshop(t)
	w.tryScripts(withPackagesOf(t, "GUESTHAND_TEST_BULLMQ"), map[string]string{
		"tsconfig.json": `{ "compilerOptions": { "experimentalDecorators": true } }`,
	}, scriptCase{`import { BullModule, Processor, WorkerHost } from "@nestjs/bullmq";
		import { Module } from "@nestjs/common";
		import { NestFactory } from "@nestjs/core";
		@Processor("q") class Orders extends WorkerHost { process() {} }
		@Module({ imports: [BullModule.registerQueue({ name: "q" })], providers: [Orders] }) class App {
			async onApplicationBootstrap() { await new Promise(setImmediate); throw new Error("no migrations") }
		}
		NestFactory.createApplicationContext(App).catch(console.error)`, "no migrations"})
}

func TestReportOfAnApplication(t *testing.T) {
	w := newWorkshop(t)
	file := w.Write("h.ts", bullMQ+`
		import { execSync } from "node:child_process";
		import gone from "gone";
		import { Names, orders } from "./names";
		new Worker(orders, async (job) => {
			switch (job.name) {
				case Names.Ship: return execSync(process.env.SHIPPER);
				case "bill": return mails.add("bill", gone, { attempts: 4, repeat: { every: 1 } });
				case "ask": return fetch("https://api.shop.example/");
			}
		}); // mails.obliterate()`)
	names := `export enum Names { Ship = "ship" }; export const orders = "newOrders"`
	if err := os.WriteFile(filepath.Join(filepath.Dir(file), "names.ts"), []byte(names), 0o600); err != nil {
		t.Fatal(err)
	}
	built := w.Link(build.Request{File: file})
	if built.Err == nil {
		t.Error("the script was built without one of its packages")
	}
	got := built.Report.Text("shop")
	for _, want := range []string{"jobs (3)", "ship, queue neworders (h.ts:5)", "obstacles (3)", `h.ts:3: "gone" cannot be imported`,
		"h.ts:7: child_process.execSync is not available", "h.ts:8: BullMQ's option repeat", "[queues.neworders]", `handler = "shop"`,
		"max_attempts = 4", `send = ["mails"]`, `allow = ["api.shop.example"]`, "# SHIPPER"} {
		if !strings.Contains(got, want) {
			t.Fatalf("the report lacks %q:\n%s", want, got)
		}
	}
}

func TestTypeScriptAsCommonJS(t *testing.T) {
	dir := buildtest.Plant(t, tree{
		"tsconfig.json": `{ "compilerOptions": { "module": "commonjs", "target": "es2021" } }`,
		"box.js":        "module.exports = class { size = 3 }",
		"mixed.ts": `type Unused = 1;
			const Late = (exports.Late = class extends Error {});
			export default Late;
			export let count = 1;
			exports.count = exports.count + 1;
			export const place = () => /mixed\.ts:\d+/.exec(new Error().stack)[0];`,
		"replaced.ts":             `export const lost = 1; module.exports = { kept: 2 };`,
		"node_modules/p/index.js": `module.exports = { n: 4, get gone() { return require("./gone") }, part: () => require("q/gone") }`,
		"node_modules/q/index.js": "",
	})
	newWorkshop(t).tryScripts(dir, nil, scriptCase{`import *  as /* a class */ Box
			from './box';
		import Default, { Late, count, place } from "./mixed";
		import { kept } from "./replaced";
		import { n } from "p";
		export default () => [new Box().size, Default === Late, count, place(), kept, n].join()`, "success 3,true,2,mixed.ts:6,2,4"})
}

func TestMetadataWithoutCompiler(t *testing.T) {
	const reflect = `const all = new Map(), mark = () => {};
		Object.assign(Reflect, { metadata() {}, defineMetadata: (key, value, target, name) => all.set(name, value) });`
	newWorkshop(t).tryScripts(t.TempDir(), tree{
		"tsconfig.json": `{ "compilerOptions": { "experimentalDecorators": true, "emitDecoratorMetadata": true } }`,
	}, scriptCase{reflect + `class Line { /* a price */ @mark cents: number }`, "emitDecoratorMetadata, which the property cents needs"},
		scriptCase{reflect + `class Line { @mark add(n: number) {} }
			export default () => all.get("add")[0]`, "permanent emitDecoratorMetadata, which the method add needs..."})
}

func TestJobIDsThatBullMQRefuses(t *testing.T) {
	w := newWorkshop(t)
	m := w.Start(w.Write("h.js", `import { Queue } from "bullmq";
		export default (m) => new Queue("mails").add("a", {}, { jobId: m.text }).catch((e) => e.message)`), "")
	w.ExpectAll(m, map[string]string{"batch:7": "success Custom Id cannot contain :", "7": "success Custom Id cannot be integers",
		"0:a:b": "success JobId cannot be '0' or start with 0:"})
}
