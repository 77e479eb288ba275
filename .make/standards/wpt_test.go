package standards_test

import (
	"path"
	"regexp"
	"strings"
	"testing"
)

// offered has the folders for what handlers have. Node's copy has no tests of fetch or compression.
var offered = []string{
	"FileAPI/blob", "FileAPI/file", "WebCryptoAPI/digest", "WebCryptoAPI/encrypt_decrypt", "WebCryptoAPI/sign_verify",
	"WebCryptoAPI/getRandomValues.any.js", "WebCryptoAPI/randomUUID.https.any.js", "console", "dom", "encoding", "hr-time",
	"html/webappapis", "streams", "url", "webidl",
}

var (
	needsBrowser = regexp.MustCompile(`idlharness|send-file|transferable|(unsupported|replacement)-encodings`)
	helper       = regexp.MustCompile(`(?m)^// ?META: script=(\S+)`)
	resource     = regexp.MustCompile(`"([./\w-]*resources/[\w-]+\.json)"`)
)

func TestWebPlatform(t *testing.T) {
	s := newSuite(t, "wpt")
	s.start(s.read("resources/testharness.js"))
	for _, file := range s.list(".any.js", offered...) {
		if needsBrowser.MatchString(file) {
			continue
		}
		linked := func(link string) string {
			if fromRoot, ok := strings.CutPrefix(link, "/"); ok {
				return s.read(fromRoot)
			}
			return s.read(path.Join(path.Dir(file), link))
		}
		test := testFile{Source: s.read(file), Resources: map[string]string{}}
		for _, m := range helper.FindAllStringSubmatch(test.Source, -1) {
			test.Helpers += linked(m[1]) + "\n"
		}
		for _, m := range resource.FindAllStringSubmatch(test.Source, -1) {
			test.Resources[path.Base(m[1])] = linked(m[1])
		}
		s.run(file, test)
	}
	s.compare()
}
