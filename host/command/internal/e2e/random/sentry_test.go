package random_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

func TestSentryDropsNoInterval(t *testing.T) {
	s := sitetest.New(t, sitetest.TCPQueue)
	packages := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_RANDOM_NPM"), "node_modules")
	if err := os.Symlink(packages, filepath.Join(s.Dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	s.Write("job.js", `import * as Sentry from "@sentry/node";
		Sentry.init({ dsn: "http://key@127.0.0.1:1/1" });
		setInterval(() => {}, 1234).unref();
		export default () => {};`)
	s.Must("build", "job.js", "-o", "job.wasm", "--no-start")
	stdout, stderr, status := s.Do("invoke", "job.wasm", "--payload", "{}")
	if log := stdout + stderr; status != 0 || strings.Count(log, "was dropped") != 1 || !strings.Contains(log, "1234 ms") {
		t.Errorf("status %d; want a success, and a warning only of the job's own interval:\n%s", status, log)
	}
}

const (
	sentryInPython = `import json, os, urllib.request, sentry_sdk
API = os.environ["API"]
sentry_sdk.init(API.replace("//", "//key@") + "/1")
def handle(message):
    sentry_sdk.add_breadcrumb(message="crumb of " + message.text)
    sentry_sdk.set_tag("tag of " + message.text, 1)
    request = urllib.request.Request(API, b"", {"Sentry-Trace": sentry_sdk.get_traceparent()})
    json.load(urllib.request.urlopen(request))["id"]  # it fails for some variations of the samples, which Sentry reports
    if message.text == "soup":
        sentry_sdk.capture_message("it is cold")
`
	sentryInJavaScript = `import * as Sentry from "@sentry/node";
const { API } = process.env;
Sentry.init({ dsn: API.replace("//", "//key@") + "/1" });
export default async ({ text }) => {
  Sentry.addBreadcrumb({ message: "crumb of " + text });
  Sentry.setTag("tag of " + text, 1);
  await (await fetch(API, { method: "POST", headers: Sentry.getTraceData() })).text();
  if (text === "soup") Sentry.captureMessage("it is cold");
};`
)

// From a warm image, Sentry still reports, with a new trace and with nothing of the samples.
func TestSentryInWarmImage(t *testing.T) {
	for file, source := range map[string]string{"job.py": sentryInPython, "job.js": sentryInJavaScript} {
		t.Run(file, func(t *testing.T) {
			service := newAnyService(t)
			s := sitetest.New(t, sitetest.TCPQueue+fmt.Sprintf("[handlers.warm]\nmemory = '256MiB'\nstart_timeout = '10m'\nconfig = { API = %q }\n%s",
				service.URL, sitetest.Allowing(service.Server)))
			_, warm := buildWarm(t, s, file, source)
			s.Put("warm.wasm", warm)
			service.endMessage(t)
			host := s.Start()
			s.AwaitLoaded("warm")
			for range 2 {
				s.SendAndWait("warm", "soup")
				sent := service.endMessage(t)
				if !strings.Contains(sent, "it is cold") || !strings.Contains(sent, "crumb of soup") || strings.Contains(sent, " of tea") {
					t.Errorf("want a report with only its own breadcrumb and tag:\n%s", sent)
				}
			}
			if warned := host.Find(1, "no warm image"); len(warned) > 0 {
				t.Error(warned)
			}
			host.Stop()
		})
	}
}
