package awssign_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/awssign"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var hostKey = aws.Credentials{AccessKeyID: "KEYOFTHEHOSTINTESTS1", SecretAccessKey: "sesame", SessionToken: "token/of+the/host=="}

// withKey gives the SDK hostKey and a file of profiles, and nothing of this machine.
func withKey(t *testing.T, profiles string) {
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, []byte(profiles), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"ACCESS_KEY_ID": hostKey.AccessKeyID, "SECRET_ACCESS_KEY": hostKey.SecretAccessKey,
		"SESSION_TOKEN": hostKey.SessionToken, "CONFIG_FILE": file, "SHARED_CREDENTIALS_FILE": os.DevNull, "PROFILE": "",
		"ENDPOINT_URL": "http://aws.invalid"} {
		t.Setenv("AWS_"+name, value)
	}
}

func grant() *awssign.Grant {
	return &awssign.Grant{Services: []string{"s3", "ses", "dynamodb", "execute-api"}, Regions: []string{"eu-west-1"}}
}

var placeholder = grant().Environment()["AWS_ACCESS_KEY_ID"]

// asking returns the header of a request that a guest has signed for REGION/SERVICE.
func asking(scope string) http.Header {
	return http.Header{"Authorization": {"AWS4-HMAC-SHA256 Credential=" + placeholder + "/20260101/" + scope + "/aws4_request, Signature=0"}}
}

func target(t *testing.T, text string) egress.Target {
	to, err := egress.ParseTarget(text)
	if err != nil {
		t.Fatal(err)
	}
	return to
}

// Signs only decides; nothing is sent.
func TestWhatIsSigned(t *testing.T) {
	g := grant()
	g.Servers = []egress.Target{target(t, "ours.execute-api.eu-west-1.amazonaws.com")}
	const s3, unknown = "eu-west-1/s3", "http.aws.servers"
	for _, tt := range []struct{ scope, url, refusal string }{
		{s3, "https://s3.eu-west-1.amazonaws.com/b", ""},
		{s3, "https://b.s3.dualstack.eu-west-1.amazonaws.com", ""},
		{s3, "https://b.s3.amazonaws.com", ""},
		{"eu-west-1/ses", "https://email.eu-west-1.amazonaws.com", ""},
		{"eu-west-1/dynamodb", "https://123456789012.ddb.eu-west-1.amazonaws.com", ""},
		{"eu-west-1/execute-api", "https://ours.execute-api.eu-west-1.amazonaws.com", ""},
		{"eu-west-1/execute-api", "https://theirs.execute-api.eu-west-1.amazonaws.com", unknown},
		{"eu-west-1/ses", "https://theirs.email.eu-west-1.amazonaws.com", unknown},
		{s3, "https://s3.eu-west-1.elb.amazonaws.com", unknown},
		{s3, "https://xs3.eu-west-1.amazonaws.com", unknown},
		{s3, "https://s3.eu-west-1.amazonaws.com.example", unknown},
		{s3, "https://123456789012.s3-control.eu-west-1.amazonaws.com", unknown}, // it hands out credentials
		{s3, "https://sts.eu-west-1.amazonaws.com", unknown},
		{s3, "https://s3.eu-west-1.amazonaws.com:8443", unknown},
		{s3, "http://s3.eu-west-1.amazonaws.com", unknown},
		{"eu-west-1/sts", "https://sts.eu-west-1.amazonaws.com", `"sts" is not in http.aws.services`},
		{"us-east-1/s3", "https://s3.amazonaws.com", `"us-east-1" is not in http.aws.regions`},
		{"s3", "https://s3.amazonaws.com", "Version 4"},
		{s3, "https://s3.amazonaws.com/b?prefix=a;b", "query"},
		{s3, "https://s3.amazonaws.com/b?X-Amz-Credential=" + placeholder + "%2F2026", "presigned"},
	} {
		req := httptest.NewRequest("GET", tt.url, nil)
		req.Header = asking(tt.scope)
		signs, err := awssign.New(g, 0).Signs(req, target(t, req.URL.Scheme+"://"+req.URL.Host))
		if signs != (tt.refusal == "") || !strings.Contains(fmt.Sprint(err), tt.refusal) {
			t.Errorf("%s for %s: %v, %v", tt.url, tt.scope, signs, err)
		}
	}
}

// The signature is the one that a client with the host's key would make, and the body stays whole.
func TestBodies(t *testing.T) {
	withKey(t, "")
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte("body")))
	for _, tt := range []struct {
		service, stated, hash string
		streamed              bool
	}{
		{"s3", "", sum, false},
		{"s3", "", "UNSIGNED-PAYLOAD", true},
		{"s3", "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "STREAMING-UNSIGNED-PAYLOAD-TRAILER", true},
		{"ses", "", sum, false},
		{"ses", "", sum, true},
	} {
		req, _ := http.NewRequest("PUT", "https://aws.example/a%20b//c?x=%C3%A9", strings.NewReader("body"))
		req.Header = asking("eu-west-1/" + tt.service)
		req.Header.Set("X-Amz-Content-Sha256", tt.stated)
		if tt.streamed {
			req.GetBody = nil
		}
		if _, err := awssign.New(grant(), 4).Sign(req); err != nil {
			t.Fatal(err)
		}
		want := req.Clone(t.Context())
		at, _ := time.Parse("20060102T150405Z", req.Header.Get("X-Amz-Date"))
		err := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = tt.service == "s3" }).
			SignHTTP(t.Context(), hostKey, want, tt.hash, tt.service, "eu-west-1", at)
		if body, _ := io.ReadAll(req.Body); err != nil || string(body) != "body" || fmt.Sprint(req.Header) != fmt.Sprint(want.Header) {
			t.Errorf("%+v: %q with %v, want %v (%v)", tt, body, req.Header, want.Header, err)
		}
	}
	req, _ := http.NewRequest("PUT", "https://aws.example", io.MultiReader(strings.NewReader("large")))
	req.Header = asking("eu-west-1/ses")
	if _, err := awssign.New(grant(), 4).Sign(req); !errors.Is(err, egress.ErrTooLarge) {
		t.Errorf("a large stream: %v", err)
	}
}

func TestWhatTheGuestGets(t *testing.T) {
	withKey(t, "[profile broken]\ncredential_process = echo sesame\n[profile other]\naws_access_key_id = OTHER\naws_secret_access_key = x\n")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.FormValue("Action") == "AssumeRole":
			fmt.Fprint(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLE</AccessKeyId><SecretAccessKey>x</SecretAccessKey>
				<SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`)
		case r.URL.Path == "/moved":
			http.Redirect(w, r, "/", http.StatusTemporaryRedirect)
		default:
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprintf(w, "<%s> <% [1]x> %s", r.Header.Get("X-Amz-Security-Token"), r.Header.Get("Authorization"))
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ENDPOINT_URL", server.URL)
	for _, tt := range []struct{ profile, role, path, header, value, want string }{
		{want: "<[redacted]> <[redacted]> AWS4-HMAC-SHA256 Credential=[redacted]/"},
		{profile: "other", header: "X-Amz-Security-Token", value: "own", want: "<> <> AWS4-HMAC-SHA256 Credential=OTHER/"},
		{role: "arn:aws:iam::123456789012:role/r", want: "Credential=ROLE/"},
		{profile: "absent", want: "no credentials for http.aws"},
		{profile: "broken", want: "credential_process failed"},
		{path: "/moved", want: "follows a redirect"},
		{header: "Authorization", value: "Bearer own", want: "not in http.allow"},
		{header: "X-Amz-Content-Sha256", value: "STREAMING-AWS4-HMAC-SHA256-PAYLOAD", want: "each chunk"},
	} {
		g := grant()
		g.Endpoint, g.Profile, g.Role = new(target(t, server.URL)), tt.profile, tt.role
		c := egress.New(egress.Options{Signer: awssign.New(g, 0), Private: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
		header := asking("eu-west-1/s3")
		if tt.header != "" {
			header.Set(tt.header, tt.value)
		}
		r, err := c.Do(t.Context(), egress.Request{Method: "GET", URL: server.URL + tt.path, Header: header})
		got := fmt.Sprint(err)
		if err == nil {
			got = string(r.Body)
		}
		if !strings.Contains(got, tt.want) || strings.Contains(got, "sesame") {
			t.Errorf("%+v: %s", tt, got)
		}
		if strings.Contains(fmt.Sprint(header), hostKey.AccessKeyID) { // records keep this map
			t.Errorf("%+v: the guest's header became %v", tt, header)
		}
		c.Close()
	}
}

func TestKeysOfS3(t *testing.T) {
	withKey(t, "")
	for _, tt := range []struct{ sent, signed, account string }{
		{"/day=2026/12:00/copy(1).pdf", "/day%3D2026/12%3A00/copy%281%29.pdf", ""},
		{"/a%2Fb+c%2B%7e%c3%a9", "/a/b%20c%2B~%C3%A9", ""},
		{"//a/../100%25", "//a/../100%25", ""},
		{"/tags/arn%3Aa%2Fb", "/tags/arn%3Aa%2Fb", "123456789012"},
	} {
		req, _ := http.NewRequest("GET", "https://aws.example:9000"+tt.sent, nil)
		req.Header = asking("eu-west-1/s3")
		req.Header.Set("X-Amz-Account-Id", tt.account)
		if _, err := awssign.New(grant(), 0).Sign(req); err != nil || req.URL.RequestURI() != tt.sent {
			t.Fatalf("%s is sent as %s (%v), want it unchanged", tt.sent, req.URL.RequestURI(), err)
		}
		want, _ := http.NewRequest("GET", "https://aws.example:9000"+tt.signed, nil)
		want.Header = req.Header.Clone()
		at, _ := time.Parse("20060102T150405Z", req.Header.Get("X-Amz-Date"))
		err := v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }).
			SignHTTP(t.Context(), hostKey, want, req.Header.Get("X-Amz-Content-Sha256"), "s3", "eu-west-1", at)
		if err != nil || req.Header.Get("Authorization") != want.Header.Get("Authorization") {
			t.Errorf("%s does not have the signature of %s (%v)", tt.sent, tt.signed, err)
		}
	}
}
