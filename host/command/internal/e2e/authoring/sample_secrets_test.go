package authoring_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// storedAnswers returns the bodies in job.samples.
func storedAnswers(t *testing.T, s *sitetest.Site) (all string) {
	t.Helper()
	var section struct {
		Samples []struct{ Calls []engine.OutsideCall }
	}
	if err := json.Unmarshal(readIn(t, s, "job.samples"), &section); err != nil {
		t.Fatal(err)
	}
	for _, sample := range section.Samples {
		for _, c := range sample.Calls {
			all += string(c.Answer.Body)
		}
	}
	return all
}

func TestSamplesKeepNoSecrets(t *testing.T) {
	t.Parallel()
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"SecretString": "{\"user\": \"LEAK\"}", "apiKey": "made-up", "NextToken": "page-2"}`)
	}))
	defer web.Close()
	s := sitetest.New(t, sitetest.Quiet+fmt.Sprintf("[handlers.job]\nstart_timeout = '5m'\nconfig = { API = %q }\n", web.URL)+sitetest.Allowing(web))
	const script = `export default async () => {
		const answer = await (await fetch(process.env.API)).json();
		await fetch(process.env.API + "/users/" + JSON.parse(answer.SecretString).user);
		if (answer.apiKey !== "made-up" || answer.NextToken !== "page-2") throw new Error("wrong answer");
	}`
	s.Write("job.js", script)
	s.Must("build", "job.js")
	says := func(line string, status int, warns bool, want ...string) {
		t.Helper()
		stdout, stderr, got := s.Do(strings.Fields(line)...)
		out := stdout + stderr
		if got != status || strings.Contains(out, "may hold secrets") != warns || strings.Contains(out, "LEAK") {
			t.Errorf("%s: status %d, want %d, no value, and a warning only if %t:\n%s", line, got, status, warns, out)
		}
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("%s: want %q in\n%s", line, text, out)
			}
		}
	}

	says("invoke job.wasm --payload a --save a.txt --keep api_key", 0, false, "masked SecretString\n")
	s.Write("payloads/b.txt", "b") // it asks the server
	says("test job.wasm --warm", 1, false, "masked SecretString, apiKey\n", "--keep")
	says("test job.wasm --warm --keep apiKey", 0, false, "a warm image from 2 samples")
	if text := string(readIn(t, s, "payloads/expected.json")) + storedAnswers(t, s); strings.Contains(text, "LEAK") {
		t.Errorf("the samples have the secret:\n%s", text)
	}
	says("build job.js", 0, false, "a warm image from 2 samples")

	// An earlier release has saved these. The handler needs one of their values, so the module gets that one as before.
	const entry = `{"http": [{"body": {"SecretString": "{\"user\": \"LEAK\"}", "apiKey": "made-up", "NextToken": "page-2"}}, {}]}`
	const old = `{"a.txt": ` + entry + `, "b.txt": ` + entry + `}`
	s.Write("payloads/expected.json", old)
	says("test job.wasm", 0, true, "a.txt in payloads/expected.json may hold secrets, in SecretString, apiKey")
	says("test job.wasm --warm", 0, true, "job.samples may hold secrets, in apiKey\n", "masked SecretString\n", "a warm image from 2 samples")
	stored := readIn(t, s, "job.samples")
	says("test job.wasm", 0, true, "job.wasm may hold secrets, in apiKey")
	says("build job.js", 0, true, "job.samples may hold secrets, in apiKey", "a warm image from 2 samples")
	if !bytes.Equal(readIn(t, s, "job.samples"), stored) || string(readIn(t, s, "payloads/expected.json")) != old {
		t.Error("the older samples were rewritten")
	}
	if text := storedAnswers(t, s); strings.Contains(text, "LEAK") {
		t.Errorf("the new warm image has a secret that the handler does not need:\n%s", text)
	}
}
