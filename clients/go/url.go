package insi

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
)

var (
	httpSchemes = map[string]string{"insi": "http", "insis": "https"}
	insiPath    = regexp.MustCompile(`^(/\d+)?/*$`) // a database number, as in URLs for Redis
	beforeURL   = regexp.MustCompile(`(?i)[;,]\s*((?:insi|http)s?://)`)
)

// A location is what URLs say about a cluster. The first token and CA count.
type location struct {
	endpoints     []string // they end with basePath
	token, caFile string
	hasPrefix     bool // or a database other than 0
}

func endpointsFromEnv() []string {
	return strings.Fields(strings.ReplaceAll(os.Getenv("INSI_ENDPOINT"), ",", " "))
}

// locate reads URLs. An insi:// without a host stands for INSI_ENDPOINT.
func locate(urls []string) (location, error) {
	var l location
	err := l.addAll(urls)
	if err == nil && len(urls) > 0 && len(l.endpoints) == 0 {
		err = l.addAll(endpointsFromEnv())
	}
	if err == nil && l.token != "" {
		err = l.checkUnderTest()
	}
	return l, err
}

// checkUnderTest refuses another cluster than that of insic test, which cannot redirect a URL that
// comes from a file. With its token, such a URL would work.
func (l *location) checkUnderTest() error {
	if os.Getenv("INSI_TEST_ROOT") == "" || os.Getenv("INSI_TEST_ANY_URL") == "1" {
		return nil
	}
	var own location
	if err := own.addAll(endpointsFromEnv()); err != nil {
		return err
	}
	for _, node := range l.endpoints {
		numeric := strings.Replace(node, "//localhost:", "//127.0.0.1:", 1)
		if !slices.Contains(own.endpoints, node) && !slices.Contains(own.endpoints, numeric) {
			return errors.New("insi: under `insic test`, a URL with a token must name the test's node; " +
				"write only insi://, or set INSI_TEST_ANY_URL=1 if the test may change that cluster")
		}
	}
	return nil
}

func (l *location) addAll(urls []string) error {
	for _, list := range urls {
		for text := range strings.SplitSeq(beforeURL.ReplaceAllString(list, "\x00$1"), "\x00") {
			if !l.add(strings.Trim(text, " ;,")) {
				// The text might hold a token, so the error leaves it out.
				return fmt.Errorf("insi: endpoint %d is not a URL like http://127.0.0.1:8443 or "+
					"insi[s]://[:token@]host[:port][?ca=file]", len(l.endpoints)+1)
			}
		}
	}
	return nil
}

// add reports whether the URL is valid.
func (l *location) add(text string) bool {
	u, err := url.Parse(text)
	if err != nil {
		return false
	}
	if u.Scheme == "http" || u.Scheme == "https" {
		if u.Host == "" || strings.ContainsAny(text, "@?#") {
			return false
		}
		root := strings.TrimSuffix(strings.TrimRight(text, "/"), basePath)
		l.endpoints = append(l.endpoints, root+basePath)
		return true
	}
	query, err := url.ParseQuery(u.RawQuery)
	token, _ := u.User.Password()
	l.token = cmp.Or(l.token, token)
	l.caFile = cmp.Or(l.caFile, query.Get("ca"))
	l.hasPrefix = l.hasPrefix || query.Get("prefix") != "" || strings.Trim(u.Path, "/0") != ""
	query.Del("ca")
	query.Del("prefix")
	if err != nil || len(query) > 0 || httpSchemes[u.Scheme] == "" || u.User.Username() != "" ||
		u.Opaque != "" || !insiPath.MatchString(u.Path) || strings.ContainsAny(u.Host, ",;") {
		return false
	}
	if u.Hostname() == "" {
		return u.Scheme == "insi" && u.Port() == ""
	}
	host := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "8443"))
	node := url.URL{Scheme: httpSchemes[u.Scheme], Host: host, Path: basePath}
	l.endpoints = append(l.endpoints, node.String())
	return true
}
