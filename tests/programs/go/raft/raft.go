package main

import (
	"math/rand"
	"sync"
	"time"

	"programs/messaging"
)

const (
	follower = iota
	candidate
	leader
)

// Timeouts are counted in ticks.
const (
	heartbeatTicks   = 4
	minElectionTicks = 15
)

type entry struct {
	Term    int
	Request request
}

// A peerMessage has the fields of all messages between nodes.
type peerMessage struct {
	Term, Index, LogTerm, Commit int
	Success                      bool
	Entries                      []entry
	Request                      request
}

type raft struct {
	node  *messaging.Node
	tick  time.Duration
	mutex sync.Mutex // guards the fields below

	role, term       int
	leader, votedFor string
	votes            map[string]bool
	deadline         time.Time // of the next heartbeat or election

	log             []entry // the entry at index 0 is a placeholder
	commit, applied int
	next, match     map[string]int
	pending         map[int]request // by log index
	values          map[int]int
}

func newRaft(node *messaging.Node) *raft {
	r := &raft{node: node, tick: 20 * time.Millisecond, log: []entry{{}}}
	r.next, r.match, r.pending, r.values = map[string]int{}, map[string]int{}, map[int]request{}, map[int]int{}
	if enabled["slow"] {
		r.tick *= 4
	}
	r.postponeElection()
	r.handle("request_vote", r.onRequestVote)
	r.handle("vote", r.onVote)
	r.handle("append", r.onAppend)
	r.handle("append_result", r.onAppendResult)
	node.Handle("init", func(messaging.Message) {
		for range time.Tick(r.tick) {
			r.onTick()
		}
	})
	return r
}

func (r *raft) handle(messageType string, handler func(string, peerMessage)) {
	r.node.Handle(messageType, func(message messaging.Message) {
		var body peerMessage
		message.Decode(&body)
		r.mutex.Lock()
		defer r.mutex.Unlock()
		if body.Term > r.term {
			if r.role == leader {
				r.postponeElection()
			}
			if enabled["drops-requests"] {
				r.pending = map[int]request{}
			}
			r.role, r.term, r.votedFor, r.leader = follower, body.Term, "", ""
		}
		handler(message.Src, body)
	})
}

func (r *raft) send(peer, messageType string, body messaging.Body) {
	body["type"], body["term"] = messageType, r.term
	r.node.Send(peer, body)
}

func (r *raft) lastIndex() int { return len(r.log) - 1 }

func (r *raft) isMajority(count int) bool { return 2*count > len(r.node.All) }

func (r *raft) postponeElection() {
	timeout := minElectionTicks * r.tick
	r.deadline = time.Now().Add(timeout + time.Duration(rand.Int63n(int64(timeout))))
}

func (r *raft) onTick() {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if time.Now().Before(r.deadline) {
		return
	}
	if r.role == leader {
		r.replicateToAll()
		return
	}
	r.role, r.term, r.votedFor, r.leader, r.votes = candidate, r.term+1, r.node.ID, "", map[string]bool{}
	r.postponeElection()
	for _, peer := range r.node.Peers {
		r.send(peer, "request_vote", messaging.Body{"index": r.lastIndex(), "logTerm": r.log[r.lastIndex()].Term})
	}
	r.onVote(r.node.ID, peerMessage{Term: r.term, Success: true})
}

func (r *raft) onRequestVote(peer string, body peerMessage) {
	isCurrent := body.Index >= r.lastIndex()
	if lastTerm := r.log[r.lastIndex()].Term; body.LogTerm != lastTerm && !enabled["votes-for-longer"] {
		isCurrent = body.LogTerm > lastTerm
	}
	isFree := r.votedFor == "" || r.votedFor == peer || enabled["votes-twice"]
	granted := body.Term == r.term && isFree && (isCurrent || enabled["votes-for-any-log"])
	if granted {
		r.votedFor = peer
		r.postponeElection()
	}
	r.send(peer, "vote", messaging.Body{"success": granted})
}

func (r *raft) onVote(peer string, body peerMessage) {
	if r.role != candidate || !body.Success || body.Term < r.term && !enabled["counts-old-votes"] {
		return
	}
	r.votes[peer] = true
	if !r.isMajority(len(r.votes)) {
		return
	}
	r.role = leader
	for _, peer := range r.node.Peers {
		r.next[peer] = len(r.log)
		if !enabled["keeps-match-index"] {
			r.match[peer] = 0
		}
	}
	if enabled["no-op"] {
		r.log = append(r.log, entry{Term: r.term})
	}
	r.replicateToAll()
}

func (r *raft) replicateToAll() {
	r.deadline = time.Now().Add(heartbeatTicks * r.tick)
	for _, peer := range r.node.Peers {
		r.replicate(peer)
	}
}

func (r *raft) replicate(peer string) {
	previous := min(r.next[peer]-1, r.lastIndex())
	entries := r.log[previous+1:]
	if enabled["small-batches"] {
		entries = entries[:min(len(entries), 2)]
	}
	body := messaging.Body{"index": previous, "logTerm": r.log[previous].Term, "entries": entries, "commit": r.commit}
	r.send(peer, "append", body)
}

func (r *raft) onAppend(peer string, body peerMessage) {
	if body.Term < r.term && !enabled["obeys-old-leader"] {
		r.send(peer, "append_result", messaging.Body{"index": r.commit})
		return
	}
	r.role, r.leader = follower, peer
	r.postponeElection()
	if body.Index > r.lastIndex() || r.log[body.Index].Term != body.LogTerm && !enabled["ignores-prev-term"] {
		r.send(peer, "append_result", messaging.Body{"index": min(r.commit, body.Index-1)})
		return
	}
	if enabled["always-truncates"] {
		r.log = r.log[:body.Index+1]
	}
	index := body.Index
	for _, received := range body.Entries {
		index++
		if index > r.lastIndex() || r.log[index].Term != received.Term {
			r.log = append(r.log[:index], received)
		}
	}
	if commit := min(body.Commit, index); commit > r.commit {
		r.commit = commit
	}
	r.applyCommitted()
	r.send(peer, "append_result", messaging.Body{"success": true, "index": index})
}

func (r *raft) onAppendResult(peer string, body peerMessage) {
	if r.role != leader || body.Term != r.term {
		return
	}
	if !body.Success && body.Index+1 < r.next[peer] {
		r.next[peer] = body.Index + 1
		r.replicate(peer)
	} else if body.Success && body.Index > r.match[peer] {
		r.match[peer], r.next[peer] = body.Index, body.Index+1
		r.advanceCommit()
		if enabled["small-batches"] && body.Index < r.lastIndex() {
			r.replicate(peer)
		}
	}
}

func (r *raft) advanceCommit() {
	for index := r.lastIndex(); index > r.commit; index-- {
		copies := 1
		for _, matched := range r.match {
			if matched >= index {
				copies++
			}
		}
		if enabled["early-commit"] {
			copies++
		}
		if r.isMajority(copies) && (r.log[index].Term == r.term || enabled["commits-old-terms"]) {
			r.commit = index
		}
	}
	r.applyCommitted()
}

func min(a, b int) int {
	if a < b {
		return a
	}
	return b
}
