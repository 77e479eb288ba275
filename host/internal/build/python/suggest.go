package python

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// This file turns the result of a dry run into a configuration to start from.

var (
	bareKey        = lazy.Regexp(`^[\w-]+$`)
	secretVariable = lazy.Regexp(`KEY|SECRET|PASS|TOKEN|URL|URI|DSN`)
	notInQueueName = lazy.Regexp(`[^a-z0-9_-]`)
)

var brokerURLs = map[string]string{"rabbitmq": "amqp://127.0.0.1:5672", "redis": "redis://127.0.0.1:6379/0"}

// queueKeys has, for each driver, the configuration key that sets a queue's name on the broker.
var queueKeys = map[string]string{"rabbitmq": "queue", "redis": "list"}

func (f *dryRunResult) suggest(r *report.Report, cfg engine.Config) {
	if len(f.Jobs) > 0 {
		f.suggestQueues(r)
		f.suggestDatabase(r, cfg)
		f.suggestGrants(r, cfg)
	}
	if len(f.Jobs)+len(f.Required) > 0 {
		f.suggestVariables(r)
	}
}

func (f *dryRunResult) suggestQueues(r *report.Report) {
	broker := "rabbitmq"
	switch {
	case isRedis(f.Broker):
		broker = "redis"
	case f.Broker != "" && f.Broker != "memory" && !strings.Contains(f.Broker, "amqp"):
		r.AddObstacle(report.Obstacle{What: "the host cannot read Celery's messages from the broker " + f.Broker,
			Remedy: "let the producers use RabbitMQ or Redis"})
	}
	r.Suggest("brokers."+broker, fmt.Sprintf("driver = %q", broker), fmt.Sprintf("url = %q # as in broker_url", brokerURLs[broker]))
	if isRedis(f.Backend) { // the backend is often another database on the broker's server
		r.Suggest("brokers.results", `driver = "redis"`, `url = "redis://127.0.0.1:6379/NUMBER" # as in result_backend`)
	}
	queues := slices.Clone(f.Queues)
	for _, job := range f.Jobs {
		if job.Queue != "" { // otherwise only the task's callers name its queue
			queues = append(queues, job.Queue)
		}
	}
	slices.Sort(queues)
	var names []string
	for _, queue := range slices.Compact(queues) {
		name := notInQueueName.ReplaceAllString(strings.ToLower(queue), "-") // _celery/sending.py converts names in the same way
		names = append(names, name)
		table := "queues." + name
		r.Suggest(table, fmt.Sprintf("broker = %q", broker), `format = "celery"`, `handler = "$JOB"`)
		if name != queue {
			r.Suggest(table, fmt.Sprintf("%s = { %s = %q }", broker, queueKeys[broker], queue))
		}
		if isRedis(f.Backend) {
			r.Suggest(table, `results = "results"`)
		}
	}
	r.Suggest(report.Handler, "send = "+tomlList(names)+" # add the queues whose names the code computes")
}

func isRedis(scheme string) bool { return strings.HasPrefix(scheme, "redis") || scheme == "sentinel" }

// suggestDatabase suggests the handler's database. If possible, the database gets the name of the host in Django's settings,
// so that the settings need no change.
func (f *dryRunResult) suggestDatabase(r *report.Report, cfg engine.Config) {
	if len(f.Databases) == 0 {
		return
	}
	name, _ := cfg.Grants["sql"]["database"].(string)
	if name == "" && bareKey.MatchString(f.Databases[0]) {
		name = f.Databases[0]
	}
	name = cmp.Or(name, "main")
	r.Suggest(report.Handler, fmt.Sprintf("sql = %q", name))
	r.Suggest("databases."+name, `url = "postgres://USER@127.0.0.1:5432/NAME"`, `# password = "env:PGPASSWORD"`)
	for _, host := range f.Databases {
		if host != "" && host != name {
			r.AddObstacle(report.Obstacle{What: "Django's DATABASES has the HOST " + withoutSecrets(host, cfg),
				Remedy: fmt.Sprintf("give the handler the HOST %q, which is the name of its database", name)})
		}
	}
}

func (f *dryRunResult) suggestGrants(r *report.Report, cfg engine.Config) {
	if len(f.Servers) > 0 {
		r.Suggest(report.Handler, "tcp = { allow = "+tomlList(f.Servers)+", allow_private = [] } # add their networks")
	}
	if f.HTTP {
		r.Suggest(report.Handler, `http = { allow = ["*"] } # any public server; better name them`)
	}
	if len(f.Written) == 0 {
		return
	}
	var grants []string
	for _, folder := range f.Written {
		grants = append(grants, folder+"=PATH")
	}
	r.Suggest(report.Handler, "# folders = { write = "+tomlList(grants)+" }")
	if cfg.Grants["folders"] == nil {
		r.AddObstacle(report.Obstacle{What: "Django keeps files on the disk, in " + strings.Join(f.Written, " and "),
			Remedy: "if a task uses them, set folders as below, with the PATH on the host's machine"})
	}
}

func (f *dryRunResult) suggestVariables(r *report.Report) {
	for _, name := range f.Required {
		if secretVariable.MatchString(name) {
			r.Suggest(report.Handler, "secrets_at_start = true")
			r.Suggest(report.Handler+".secrets", fmt.Sprintf("%s = %q", tomlKey(name), "env:"+name))
		} else {
			r.Suggest(report.Handler+".config", tomlKey(name)+` = ""`)
		}
	}
	optional := slices.DeleteFunc(f.Optional, func(name string) bool { return slices.Contains(f.Required, name) })
	slices.Sort(optional)
	for names := range slices.Chunk(optional, 4) {
		r.Suggest(report.Handler+".config", "# The start also reads these, which are not set:", "#   "+strings.Join(names, ", "))
	}
}

func tomlKey(name string) string {
	if bareKey.MatchString(name) {
		return name
	}
	return strconv.Quote(name)
}

func tomlList(texts []string) string {
	var quoted []string
	for _, text := range texts {
		quoted = append(quoted, strconv.Quote(text))
	}
	return "[" + strings.Join(quoted, ", ") + "]"
}
