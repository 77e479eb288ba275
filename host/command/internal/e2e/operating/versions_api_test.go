package operating_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// ask sends "METHOD PATH" with the token ci. The path follows that of the job hello.
func (s *shipSite) ask(request, body string) (status int, answer string) {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+s.address+"/v1/handlers/hello"+path, strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer ci")
	if strings.HasPrefix(body, "--edge") {
		r.Header.Set("Content-Type", "multipart/form-data; boundary=edge")
	}
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		s.t.Fatalf("%s: %v", request, err)
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return res.StatusCode, string(text)
}

// formPart returns a part of a form, as curl -F NAME=@FILE writes it.
func formPart(name, content string) string {
	return "--edge\r\nContent-Disposition: form-data; name=\"" + name + "\"; filename=\"file\"\r\n\r\n" + content + "\r\n"
}

func TestVersionsInTheAPI(t *testing.T) {
	withAndWithoutStore(t, "", func(t *testing.T, s *shipSite) {
		s.ExpectError("plugin refused")
		const end = "--edge--\r\n"
		module := formPart("module", string(sitetest.Lettered(t, 'B')))
		sidecar := formPart("sidecar", "timeout = '7s'")
		for _, tt := range []struct {
			request, body string
			status        int
			want          string
		}{
			{"POST /versions", module + sidecar + end, 400, "after the module"},
			{"POST /versions", sidecar + sidecar + module + end, 400, "unexpected part"},
			{"POST /versions", formPart("canary", "10") + formPart("module", strings.Repeat("x", 8<<20)) + end, 400, "unexpected part"},
			{"POST /versions", sidecar + end, 400, "no module"},
			{"POST /versions", module, 400, "body: "},
			{"POST /versions", "\x00asm", 400, "not a form"},
			{"POST /versions", formPart("sidecar", strings.Repeat("#", 70000)) + module + end, 400, "sidecar has more than"},
			{"POST /versions", formPart("module", "damaged") + end, 422, `"code":"refused"`},
			{"POST /versions?canary=10%", module + end, 400, "query cannot be read"},
			{"POST /versions?canary=", module + end, 400, "must be a number"},
			{"POST /versions?canary=NaN", module + end, 400, "at most 100%"},
			{"POST /versions?canry=10", module + end, 400, "takes only"},
			{"POST /versions?failures=1", module + end, 400, "need canary"},
			{"POST /versions?canary=10&successes=many", module + end, 400, "whole number"},
			{"POST /rollback?version=1", "", 400, "no query"},
			{"POST /rollback", `{"numbre":1}`, 400, "unknown field"},
			{"POST /rollback", `{"number":1,"label":"a"}`, 400, "only one of"},
			{"POST /rollback", `{"label":""}`, 400, "not empty"},
			{"POST /rollback", `{"number":0}`, 400, "from 1"},
			{"POST /versions?canary=10&patience_ms=-1", module + end, 400, "patience"},
			{"POST /rollback", "", 404, `"code":"not_found"`},
			{"DELETE ?values=yes", "", 400, "true or false"},
			{"DELETE ?value=true", "", 400, "takes only"},

			// No request before has added a version.
			{"POST /versions?label=&canary=10&successes=&failures=", sidecar + module + end, 200, `"version":2`},
			{"GET /versions", "", 200, `"percent":10,"successes":100,"failures":3`},
			{"POST /versions", module + end, 409, `"code":"conflict"`},
			{"POST /canary/accept", `{"id":"another"}`, 409, "another one runs"},
			{"POST /canary/accept", "", 200, `"version":2`},
			{"POST /versions", formPart("sidecar", "") + module + end, 200, `"version":3`},
			{"GET /versions", "", 200, `"number":3`},
			{"PUT ", string(sitetest.Lettered(t, 'C')), 202, "{}"},
		} {
			if status, answer := s.ask(tt.request, tt.body); status != tt.status || !strings.Contains(answer, tt.want) {
				t.Errorf("%s with %.80q = %d %s, want %d and %s", tt.request, tt.body, status, answer, tt.status, tt.want)
			}
		}
		hosttest.Eventually(t, sitetest.Patience, "the version of the PUT", func() bool { return s.versions().Serving == 4 })
		if got := s.versions().Versions[0]; got.Token != "ci" || got.Sidecar {
			t.Errorf("PUT has added %+v, want the token ci and no sidecar", got)
		}
	})
}
