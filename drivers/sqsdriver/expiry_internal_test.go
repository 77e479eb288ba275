package sqsdriver

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// issuer is the endpoint of a container's credentials, STS, and SQS.
type issuer struct {
	t   *testing.T
	url string

	mu   sync.Mutex
	life time.Duration // of the next credentials; 0: the endpoint fails
}

// keyFor returns an access key that shows its credentials' life.
func keyFor(life time.Duration) string { return "KEY" + life.String() }

func (i *issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	i.mu.Lock()
	defer i.mu.Unlock()
	_, key, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
	if strings.HasPrefix(key, "KEY-") {
		i.t.Errorf("a request is signed with the expired %s", key)
	}
	expires := time.Now().Add(i.life).UTC().Format(time.RFC3339)
	switch {
	case strings.Contains(key, "/sqs/"):
		fmt.Fprint(w, "{}")
	case i.life == 0: // the SDK does not repeat this status
		http.Error(w, "<ErrorResponse><Error><Message>out of order</Message></Error></ErrorResponse>", http.StatusBadRequest)
	case strings.Contains(key, "/sts/"):
		fmt.Fprintf(w, `<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>%s</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
			<SessionToken>t</SessionToken><Expiration>%s</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>`, keyFor(i.life), expires)
	default:
		fmt.Fprintf(w, `{"AccessKeyId": %q, "SecretAccessKey": "s", "Token": "t", "Expiration": %q}`, keyFor(i.life), expires)
	}
}

func (i *issuer) issue(life time.Duration) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.life = life
}

// newIssuer makes an issuer the SDK's only source of credentials. profile is the text of the default profile.
func newIssuer(t *testing.T, profile string) *issuer {
	i := &issuer{t: t}
	s := httptest.NewServer(i)
	t.Cleanup(s.Close)
	i.url = s.URL
	file := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(file, []byte("[default]\n"+profile), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"ACCESS_KEY_ID": "", "SECRET_ACCESS_KEY": "", "PROFILE": "", "WEB_IDENTITY_TOKEN_FILE": "",
		"CONFIG_FILE": file, "SHARED_CREDENTIALS_FILE": os.DevNull, "EC2_METADATA_DISABLED": "true", "REGION": "eu-west-1",
		"CONTAINER_CREDENTIALS_RELATIVE_URI": "", "CONTAINER_CREDENTIALS_FULL_URI": s.URL,
		"IGNORE_CONFIGURED_ENDPOINT_URLS": "false", "ENDPOINT_URL_STS": s.URL} {
		t.Setenv("AWS_"+name, value)
	}
	return i
}

func TestCredentialsThatExpire(t *testing.T) {
	for name, profile := range map[string]string{
		"container": "", "role": "credential_source = EcsContainer\nrole_arn = arn:aws:iam::123456789012:role/worker",
	} {
		t.Run(name, func(t *testing.T) {
			i := newIssuer(t, profile)
			i.issue(-time.Minute)
			if _, err := Open(t.Context(), Options{Endpoint: i.url}); !strings.Contains(fmt.Sprint(err), "expired at") {
				t.Errorf("Open() with expired credentials = %v, want an error that says so", err)
			}
			i.issue(time.Hour)
			d, err := Open(t.Context(), Options{Endpoint: i.url})
			if err != nil {
				t.Fatal(err)
			}
			defer d.closeIdle()
			cache := d.c.Options().Credentials.(unexpiredCache)
			cache.InvalidateCredentials(aws.Credentials{AccessKeyID: keyFor(time.Hour)}) // they expire now
			i.issue(0)
			if err := d.Ping(t.Context()); !strings.Contains(fmt.Sprint(err), "out of order") {
				t.Errorf("Ping() during an outage = %v, want the endpoint's answer", err)
			}
			i.issue(time.Hour)
			if err := d.Ping(t.Context()); err != nil {
				t.Errorf("Ping() after the outage = %v", err)
			}
		})
	}
}
