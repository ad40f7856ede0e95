// An HTTP key-value store whose leader serves reads from a cache while it holds a lease. It is not a Maelstrom node.
//
// n1 is the authority: it stores the data, grants the lease, and accepts requests only from the current holder. Any
// replica takes the lease when a request arrives and the lease has expired, and otherwise forwards the request to the leader.
//
// The argument names the clock with which the leader times its lease. With `wall`, a leader whose clock jumps back keeps
// serving its cache after another replica has taken over. With `monotonic`, the store tolerates jumps of the wall clock.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

const leaseLength = 400 * time.Millisecond

var me = os.Getenv("ME")

// send has no timeout, so that no abandoned write can reach the authority later.
func send(method, host, path, body string) (int, string) {
	request, _ := http.NewRequest(method, "http://"+host+":8000"+path, strings.NewReader(body))
	request.Header.Set("Sender", me)
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return http.StatusBadGateway, ""
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return http.StatusBadGateway, ""
	}
	return response.StatusCode, string(text)
}

type authority struct {
	sync.Mutex
	holder string
	term   int
	expiry time.Time
	values map[string]string
}

func (a *authority) grant(request *http.Request, _ string) (int, string) {
	a.Lock()
	defer a.Unlock()
	if sender := request.Header.Get("Sender"); sender != a.holder {
		if time.Now().Before(a.expiry) {
			return http.StatusConflict, a.holder
		}
		a.holder = sender
		a.term++
	}
	a.expiry = time.Now().Add(leaseLength)
	return http.StatusOK, fmt.Sprint(a.term)
}

func (a *authority) access(request *http.Request, body string) (int, string) {
	a.Lock()
	defer a.Unlock()
	if request.Header.Get("Sender") != a.holder {
		return http.StatusConflict, ""
	}
	if request.Method == http.MethodPut {
		a.values[request.URL.Path] = body
	}
	if value, found := a.values[request.URL.Path]; found {
		return http.StatusOK, value
	}
	return http.StatusOK, "null"
}

type replica struct {
	sync.Mutex
	term   string
	expiry time.Time
	cache  map[string]string
}

func now() time.Time {
	if os.Args[1] == "wall" {
		return time.Now().Round(0) // strips the monotonic reading
	}
	return time.Now()
}

// leader renews or takes the lease if necessary, and returns its holder, or "" if the authority does not respond.
func (r *replica) leader() string {
	start := now()
	if start.Add(leaseLength / 2).Before(r.expiry) {
		return me
	}
	status, text := send(http.MethodPost, "n1", "/lease", "")
	if status != http.StatusOK {
		return text
	}
	if text != r.term {
		r.term, r.cache = text, map[string]string{}
	}
	r.expiry = start.Add(leaseLength)
	return me
}

func (r *replica) role(*http.Request, string) (int, string) {
	r.Lock()
	defer r.Unlock()
	if r.leader() == me {
		return http.StatusOK, `"leader"`
	}
	return http.StatusOK, `"follower"`
}

func (r *replica) serve(request *http.Request, body string) (int, string) {
	path := request.URL.Path
	r.Lock()
	if leader := r.leader(); leader != me {
		r.Unlock()
		if leader == "" || request.Header.Get("Sender") != "" {
			return http.StatusConflict, ""
		}
		return send(request.Method, leader, path, body)
	}
	defer r.Unlock()
	if value, found := r.cache[path]; found && request.Method == http.MethodGet {
		return http.StatusOK, value
	}
	status, value := send(request.Method, "n1", "/data"+path, body)
	if status == http.StatusOK {
		r.cache[path] = value
	} else if status != http.StatusConflict {
		delete(r.cache, path)
	}
	return status, value
}

func route(pattern string, handle func(*http.Request, string) (int, string)) {
	http.HandleFunc(pattern, func(writer http.ResponseWriter, request *http.Request) {
		status, text := http.StatusBadRequest, ""
		if body, err := io.ReadAll(request.Body); err == nil {
			status, text = handle(request, string(body))
		}
		writer.WriteHeader(status)
		io.WriteString(writer, text)
	})
}

func main() {
	a, r := &authority{values: map[string]string{}}, &replica{}
	route("/lease", a.grant)
	route("/data/", a.access)
	route("/role", r.role)
	route("/kv/", r.serve)
	log.Fatal(http.ListenAndServe(":8000", nil))
}
