package capabilities_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// awsConfig has the same module three times: recorded, durable, and with a key whose secret is wrong.
const awsConfig = `
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
[admin]
listen = "none"
[limits]
compile_time = "30m"
start_timeout = "2m"
[handlers.recorded]
record = { share = 1 }
http = { %[1]s } }
[handlers.durable]
durable = true
http = { %[1]s, role = "arn:aws:iam::123456789012:role/r" } }
[handlers.wrong]
http = { %[1]s, profile = "wrong" } }
`

// AWS's clients work without a key or a setting of their own, on an emulator that checks signatures.
func TestAWS(t *testing.T) {
	t.Setenv("GUESTHAND_TEST_MOTO", filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_AWS_MOTO"), "bin", "moto_server"))
	moto := sqstest.StartEmulator(t).URL
	id, secret := motoUser(t, moto)
	// Only over TLS do the clients send bodies as aws-chunked.
	front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: moto[len("http://"):]}))
	defer front.Close()
	for _, language := range []string{"go", "javascript", "python"} {
		t.Run(language, func(t *testing.T) {
			s := sitetest.New(t, fmt.Sprintf(awsConfig, fmt.Sprintf(`allow_private = ["127.0.0.1"], roots = "ca.pem", `+
				`aws = { services = ["s3"], regions = ["us-east-1"], endpoint = %q`, front.URL)))
			s.Write("ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw})))
			s.Write("profiles", "[wrong]\naws_access_key_id = "+id+"\naws_secret_access_key = wrong\n")
			wasm := objectsHandler(s, language)
			host := s.Command("run")
			host.Env = append(host.Env, "AWS_ACCESS_KEY_ID="+id, "AWS_SECRET_ACCESS_KEY="+secret, "AWS_SESSION_TOKEN=", "AWS_PROFILE=",
				"AWS_ENDPOINT_URL="+moto, "AWS_SHARED_CREDENTIALS_FILE=profiles", "AWS_CONFIG_FILE="+os.DevNull)
			p := s.StartWith(host)
			try := func(job, payload, want string) {
				if got := s.SendAndWait(job, language+"-"+payload); !strings.Contains(got, want) {
					t.Errorf("%s: %s\nwant %s", job, got, want)
				}
			}
			for _, job := range []string{"recorded", "durable", "wrong"} {
				s.Put(job+".wasm", wasm)
				s.AwaitLoaded(job)
			}
			const done = "hello 5 copy,in/a b NoSuchKey"
			try("recorded", "recorded", done)
			try("durable", "durable", done)
			try("wrong", "wrong", "SignatureDoesNotMatch")
			if language == "go" { // the last word shows that the search finds what is there
				try("recorded", "memory "+backwards("PLACEHOLDER-CANNOT "+id+" "+secret), "word 3 is in memory")
			}
			p.Stop()
			s.Must("compare", s.Plugin("recorded.wasm"), "--job", "recorded")
			runs := s.Runs("--job", "recorded")
			seen := s.Must("replay", runs[len(runs)-1].ID)
			if !strings.Contains(seen, front.URL) {
				t.Errorf("the record has no request: %s", seen)
			}
			if seen += s.Stored() + p.Tail(); strings.Contains(seen, id) || strings.Contains(seen, secret) {
				t.Error("the host's key is in a record, a journal or the log")
			}
		})
	}
}

func backwards(text string) string {
	b := []byte(text)
	slices.Reverse(b)
	return string(b)
}

// objectsHandler builds the handler that uses S3.
func objectsHandler(s *sitetest.Site, language string) []byte {
	if err := os.CopyFS(s.Dir, os.DirFS("testdata/aws")); err != nil {
		s.T.Fatal(err)
	}
	out := filepath.Join(s.Dir, "objects.wasm")
	var c *exec.Cmd
	switch language {
	case "go":
		return sitetest.BuildGuest(s.T, "database/go/objects")
	case "python":
		c = s.Command("build", "objects.py", "-o", out)
		c.Env = append(c.Env, "PYTHONPATH="+sitetest.Provided(s.T, "GUESTHAND_TEST_AWS_PIP"))
	default:
		c = s.Command("build", "objects.mjs", "-o", out)
		if err := os.Symlink(sitetest.Provided(s.T, "GUESTHAND_TEST_AWS_NPM")+"/node_modules", s.Dir+"/node_modules"); err != nil {
			s.T.Fatal(err)
		}
	}
	if text, err := c.CombinedOutput(); err != nil {
		s.T.Fatalf("build: %v\n%s", err, text)
	}
	wasm, err := os.ReadFile(out)
	if err != nil {
		s.T.Fatal(err)
	}
	return wasm
}

// motoUser creates a user and the role r, which may do everything, and then makes moto check signatures.
func motoUser(t *testing.T, moto string) (id, secret string) {
	post := func(path, kind, body string) string {
		req, _ := http.NewRequest("POST", moto+path, strings.NewReader(body))
		req.Header.Set("Content-Type", kind)
		req.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=x/20260101/us-east-1/iam/aws4_request, Signature=0")
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		if err != nil || res.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s (%v)", body, text, err)
		}
		return string(text)
	}
	iam := func(action string) string {
		return post("/", "application/x-www-form-urlencoded", "Version=2010-05-08&Action="+action)
	}
	allow := func(what string) string {
		return url.QueryEscape(`{"Version":"2012-10-17","Statement":[{"Effect":"Allow",` + what + `}]}`)
	}
	all := "&PolicyName=all&PolicyDocument=" + allow(`"Action":"*","Resource":"*"`)
	iam("CreateUser&UserName=u")
	iam("PutUserPolicy&UserName=u" + all)
	iam("CreateRole&RoleName=r&AssumeRolePolicyDocument=" +
		allow(`"Action":"sts:AssumeRole","Principal":{"AWS":"arn:aws:iam::123456789012:user/u"}`))
	iam("PutRolePolicy&RoleName=r" + all)
	key := iam("CreateAccessKey&UserName=u")
	post("/moto-api/reset-auth", "text/plain", "0")
	element := func(name string) string {
		_, rest, _ := strings.Cut(key, "<"+name+">")
		value, _, _ := strings.Cut(rest, "<")
		return value
	}
	return element("AccessKeyId"), element("SecretAccessKey")
}
