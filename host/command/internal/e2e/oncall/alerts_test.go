package oncall_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

var alertsFile = filepath.Join(hosttest.Root(), ".packaging", "alerts.yaml")

func TestEachAlertHasARow(t *testing.T) {
	rules := checktest.Must(os.ReadFile(alertsFile))(t)
	alerts := regexp.MustCompile(`- alert: Guesthand(\w+)`).FindAllSubmatch(rules, -1)
	checktest.Equal(t, "the alerts with the usual prefix", len(alerts), strings.Count(string(rules), "alert:"))
	for _, alert := range alerts {
		if !slices.ContainsFunc(allRows, func(r row) bool { return slices.Contains(strings.Fields(r.alerts), string(alert[1])) }) {
			t.Errorf("no row makes the alert Guesthand%s fire", alert[1])
		}
	}
}

// recording is what Prometheus would have stored during a row.
type recording struct {
	scrapes  []map[string]string // the values by series, for each minute
	complete bool                // false if the row was skipped, or has failed
}

// add notes that each scrape has given these lines for a while. Without lines, the host was down.
func (rec *recording) add(lines []string, d time.Duration) {
	const target = `instance="a",job="guesthand"`
	values := map[string]string{"up{" + target + "}": fmt.Sprint(min(1, len(lines)))}
	for _, line := range lines {
		space := strings.LastIndexByte(line, ' ')
		name, labels, _ := strings.Cut(strings.TrimSuffix(line[:space], "}"), "{")
		labels = strings.Replace(","+labels, `,job="`, `,exported_job="`, 1)
		values[name+"{"+target+labels+"}"] = line[space+1:]
	}
	for range d / time.Minute {
		rec.scrapes = append(rec.scrapes, values)
	}
}

type object = map[string]any

// series returns the input for promtool, without the metrics that no rule names.
func (rec *recording) series(rules string) (all []object) {
	seen := map[string]bool{}
	for _, scrape := range rec.scrapes {
		for series := range scrape {
			name, _, _ := strings.Cut(series, "{")
			if !seen[series] && strings.Contains(rules, name) {
				all = append(all, object{"series": series, "values": rec.values(series)})
			}
			seen[series] = true
		}
	}
	return all
}

func (rec *recording) values(series string) string {
	values := make([]string, len(rec.scrapes))
	for i, scrape := range rec.scrapes {
		if values[i] = scrape[series]; values[i] == "" {
			values[i] = "stale"
		}
	}
	return strings.Join(values, " ")
}

// questions returns promtool's tests of a row: which alerts have fired, whether one has paged, and that none pages at the end.
func (r row) questions(minutes int) []object {
	end := fmt.Sprint(minutes-1, "m")
	ask := func(expr string, labels ...string) object {
		samples := []object{}
		for _, l := range labels {
			samples = append(samples, object{"labels": l, "value": 1})
		}
		return object{"expr": expr, "eval_time": end, "exp_samples": samples}
	}
	var fired, paged []string
	for name := range strings.FieldsSeq(r.alerts) {
		fired = append(fired, `{alertname="Guesthand`+name+`"}`)
	}
	if r.severity == problems.Page {
		paged = []string{"{}"}
	}
	const pages = `ALERTS{alertstate="firing",severity="page"}`
	return []object{
		ask(`group by (alertname) (max_over_time(ALERTS{alertstate="firing"}[`+end+`]))`, fired...),
		ask(`group(max_over_time(`+pages+`[`+end+`]))`, paged...),
		ask(pages),
	}
}

func checkAlerts(t *testing.T, recordings []recording) {
	tool := os.Getenv("GUESTHAND_TEST_PROMTOOL")
	if tool == "" {
		t.Skip("GUESTHAND_TEST_PROMTOOL names no promtool; make test sets it")
	}
	rules := string(checktest.Must(os.ReadFile(alertsFile))(t))
	dir, args := t.TempDir(), []string{"test", "rules"}
	for i, rec := range recordings {
		if r, minutes := allRows[i], len(rec.scrapes); rec.complete {
			test := object{"interval": "1m", "input_series": rec.series(rules), "promql_expr_test": r.questions(minutes)}
			every := fmt.Sprint(1+minutes/100, "m") // a day in steps of a minute would take seconds
			text := checktest.Must(json.Marshal(object{"rule_files": []string{alertsFile}, "evaluation_interval": every, "tests": []object{test}}))(t)
			file := filepath.Join(dir, r.name+".yaml") // JSON is YAML too
			checktest.OK(t, "writing a test", os.WriteFile(file, text, 0o600))
			args = append(args, file)
		}
	}
	if len(args) == 2 {
		t.Skip("does not apply: no row has run to its end")
	}
	if out, err := exec.CommandContext(t.Context(), tool, args...).CombinedOutput(); err != nil {
		t.Errorf("promtool test rules: %v\n%s", err, out)
	}
}
