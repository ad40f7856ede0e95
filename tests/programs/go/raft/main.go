// A linearizable key-value store on Raft, without snapshots or stable storage.
//
// The arguments are any number of the following words. Variants are correct, and resemble other authors' choices:
//
//	no-op            a new leader appends an empty entry
//	no-forwarding    a follower rejects requests, instead of forwarding them to the leader
//	small-batches    a message carries at most two entries
//	lazy             the leader sends entries only with its heartbeats
//	drops-requests   a deposed leader never responds to its pending requests
//	slow             all timeouts are four times as long
//
// Bugs:
//
//	local-reads         the leader serves reads from its own state, even if it was deposed
//	early-commit        the leader commits an entry that one node fewer than a majority has
//	commits-old-terms   the leader commits entries of earlier terms by counting (figure 8 of the Raft paper)
//	votes-for-any-log   a voter does not compare logs
//	votes-for-longer    a voter compares only the lengths of logs
//	votes-twice         a node votes for several candidates in one term
//	counts-old-votes    a candidate counts votes from earlier terms
//	always-truncates    a follower truncates its log even if the entries do not conflict
//	ignores-prev-term   a follower does not compare the term of the entry before the new entries
//	obeys-old-leader    a follower accepts entries from the leader of an earlier term
//	keeps-match-index   a node that leads again relies on the acknowledgments of its earlier term
//	replies-by-index    a deposed leader responds to a request with the result of the entry that replaced it
package main

import (
	"log"
	"math/rand"
	"os"
	"strings"
	"time"

	"programs/messaging"
)

const (
	knownWords = ` no-op no-forwarding small-batches lazy slow local-reads early-commit commits-old-terms ` +
		`votes-for-any-log votes-for-longer votes-twice counts-old-votes always-truncates ignores-prev-term ` +
		`obeys-old-leader keeps-match-index replies-by-index drops-requests `
	unavailable = 11
)

var enabled = map[string]bool{}

// A request is an operation of a client. The empty request has no effect.
type request struct {
	Type                 string
	Key, Value, From, To int
	Client               string
	MsgID                int `json:"msg_id"`
}

func (r *raft) onRequest(message messaging.Message) {
	operation := request{Client: message.Src}
	message.Decode(&operation)
	if r.role == follower && r.leader != "" && !enabled["no-forwarding"] {
		r.node.Send(r.leader, messaging.Body{"type": "forward", "request": operation})
	} else {
		r.submit(operation)
	}
}

func (r *raft) submit(operation request) {
	if r.role != leader {
		r.respond(operation, messaging.Body{"type": "error", "code": unavailable})
	} else if operation.Type == "read" && enabled["local-reads"] {
		r.respond(operation, r.execute(operation))
	} else {
		r.log = append(r.log, entry{r.term, operation})
		r.pending[r.lastIndex()] = operation
		if !enabled["lazy"] {
			r.replicateToAll()
		}
		r.advanceCommit()
	}
}

func (r *raft) applyCommitted() {
	for r.applied < r.commit && r.applied < r.lastIndex() {
		r.applied++
		operation := r.log[r.applied].Request
		response := r.execute(operation)
		waiting, exists := r.pending[r.applied]
		if exists && (waiting == operation || enabled["replies-by-index"] && waiting.Type == operation.Type) {
			r.respond(waiting, response)
		}
		delete(r.pending, r.applied)
	}
}

func (r *raft) execute(operation request) messaging.Body {
	value, exists := r.values[operation.Key]
	response := messaging.Body{"type": operation.Type + "_ok"}
	switch {
	case operation.Type == "":
	case operation.Type == "write":
		r.values[operation.Key] = operation.Value
	case !exists:
		return messaging.Body{"type": "error", "code": messaging.KeyDoesNotExist}
	case operation.Type == "read":
		response["value"] = value
	case value != operation.From:
		return messaging.Body{"type": "error", "code": messaging.PreconditionFailed}
	default:
		r.values[operation.Key] = operation.To
	}
	return response
}

func (r *raft) respond(operation request, response messaging.Body) {
	response["in_reply_to"] = operation.MsgID
	r.node.Send(operation.Client, response)
}

func main() {
	for _, word := range os.Args[1:] {
		if !strings.Contains(knownWords, " "+word+" ") {
			log.Fatalf("unknown argument %q, expected one of%s", word, knownWords)
		}
		enabled[word] = true
	}
	rand.Seed(time.Now().UnixNano())
	r := newRaft(messaging.NewNode())
	for _, messageType := range []string{"read", "write", "cas"} {
		r.node.Handle(messageType, func(message messaging.Message) {
			r.mutex.Lock()
			defer r.mutex.Unlock()
			r.onRequest(message)
		})
	}
	r.handle("forward", func(_ string, body peerMessage) { r.submit(body.Request) })
	r.node.Run()
}
