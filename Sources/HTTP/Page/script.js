// Asks for the page anew each second and puts in what has changed. What is shown is always what the agent wrote:
// this adds only what a page can't say in words: threads between the nodes, curves, and a lease that runs out.
(function () {
    "use strict";
    var every = 1000, timeout = 3000, kept = 90;
    var heard = performance.now(), history = {}, sources = {}, busy = false;
    var parts = ["verdict", "problems", "facts", "members", "why", "events"];
    var $ = function (id) { return document.getElementById(id); };

    function take(text) {
        var page = new DOMParser().parseFromString(text, "text/html"), chosen = getSelection();
        parts.forEach(function (id) {
            var old = $(id), fresh = page.getElementById(id);
            if (!old || !fresh || sources[id] === fresh.outerHTML) return;
            // Nobody's selection is taken away.
            if (!chosen.isCollapsed && chosen.containsNode(old, true)) return;
            var focused = document.activeElement && document.activeElement.id;
            sources[id] = fresh.outerHTML;
            old.replaceWith(fresh);
            if (focused && $(focused)) $(focused).focus();
        });
        document.title = page.title;
        heard = performance.now();
        remember();
        draw();
    }

    function ask() {
        if (busy || document.hidden) return;
        busy = true;
        var stop = new AbortController(), timer = setTimeout(function () { stop.abort(); }, timeout);
        fetch(location.href, { signal: stop.signal, cache: "no-store" })
            .then(function (answer) { return answer.text(); }).then(take)
            .catch(function () { })
            .finally(function () { clearTimeout(timer); busy = false; tell(); });
    }

    function tell() {
        var silent = performance.now() - heard, lost = silent > timeout, pulse = $("pulse");
        var text = lost ? "no answer from this node for " + Math.round(silent / 1000) + " s" : "live";
        pulse.classList.remove("still");
        pulse.classList.toggle("lost", lost);
        if (pulse.textContent !== text) pulse.textContent = text;
    }

    // One point a second for each node: how far it is behind, or what a primary writes.
    function remember() {
        document.querySelectorAll(".node").forEach(function (node) {
            var line = history[node.id] || (history[node.id] = { points: [], role: "" });
            var role = node.dataset.role, now = performance.now();
            if (line.role !== role) { line.points = []; line.last = null; line.role = role; }
            var value = node.dataset.lag === "" ? null : Number(node.dataset.lag);
            if (role === "primary") {
                var lsn = Number(node.dataset.lsn);
                value = line.last ? Math.max(0, (lsn - line.last.lsn) / (now - line.last.at) * 1000) : null;
                line.last = { lsn: lsn, at: now };
            }
            if (value !== null) line.points.push(value);
            if (line.points.length > kept) line.points.shift();
        });
    }

    function size(bytes) {
        var units = ["B", "kB", "MB", "GB"], unit = 0;
        while (bytes >= 1000 && unit < 3) { bytes /= 1024; unit += 1; }
        return (bytes < 10 && unit ? bytes.toFixed(1) : Math.round(bytes)) + " " + units[unit];
    }

    function svg(name, attributes) {
        var element = document.createElementNS("http://www.w3.org/2000/svg", name);
        Object.keys(attributes).forEach(function (key) { element.setAttribute(key, attributes[key]); });
        return element;
    }

    function curve(node) {
        var line = history[node.id], place = node.querySelector(".curve");
        if (!place || !line || line.points.length < 2) return;
        var most = Math.max.apply(null, line.points), top = Math.max(most, 1);
        var path = line.points.map(function (value, index) {
            return (index ? "L" : "M") + (kept - line.points.length + index) + " " + (30 - 28 * value / top).toFixed(2);
        }).join("");
        var picture = svg("svg", { "class": "spark", viewBox: "0 0 " + (kept - 1) + " 31", preserveAspectRatio: "none",
            "aria-hidden": "true" });
        var start = kept - line.points.length;
        picture.append(svg("path", { "class": "area", d: path + "L" + (kept - 1) + " 31L" + start + " 31Z" }),
            svg("path", { d: path }));
        var words = document.createElement("p");
        words.className = "soft";
        var peak = line.role === "primary" ? "peak of " + size(most) + "/s of WAL" : "peak lag of " + size(most);
        words.textContent = (most ? peak : line.role === "primary" ? "no WAL" : "no lag")
            + " in the last " + line.points.length + " s";
        place.replaceChildren(picture, words);
    }

    // Around the cards between: below those in the same row, beside those in the same column.
    function thread(start, end) {
        if (Math.abs(start.top - end.top) < 9) {
            var x1 = start.left + start.width / 2, x2 = end.left + end.width / 2, dip = start.bottom + 30;
            return [x1, start.bottom, x1, dip, x2, Math.max(dip, end.bottom + 30), x2, end.bottom];
        }
        if (Math.abs(start.left - end.left) < 9) {
            var y1 = start.top + start.height / 2, y2 = end.top + end.height / 2, out = start.left - 22;
            return [start.left, y1, out, y1, out, y2, end.left, y2];
        }
        var below = end.top > start.top, from = below ? start.bottom : start.top, to = below ? end.top : end.bottom;
        var a = start.left + start.width / 2, b = end.left + end.width / 2, middle = (from + to) / 2;
        return [a, from, a, middle, b, middle, b, to];
    }

    // To each node from the one whose log it gets.
    function threads() {
        var members = $("members"), old = $("threads"), primary = document.querySelector(".node.primary");
        if (old) old.remove();
        if (!members) return;
        var frame = members.getBoundingClientRect(), picture = svg("svg", { id: "threads", "aria-hidden": "true" });
        document.querySelectorAll(".node[data-follows]").forEach(function (node) {
            var source = $("node-" + node.dataset.follows) || primary;
            if (!source) return;
            var d = thread(source.getBoundingClientRect(), node.getBoundingClientRect()).map(function (value, index) {
                return (value - (index % 2 ? frame.top : frame.left)).toFixed(1);
            });
            picture.append(svg("path", { "class": Number(node.dataset.lag) > 16777216 ? "late" : "",
                d: "M" + d.slice(0, 2).join(" ") + "C" + d.slice(2).join(" ") }));
        });
        members.append(picture);
    }

    function draw() {
        document.querySelectorAll(".node").forEach(curve);
        threads();
    }

    // The lease goes on running out between two answers, and when there are none any more.
    function shrink() {
        var lease = $("lease");
        if (lease) {
            var left = Math.max(0, Number(lease.dataset.left) - (performance.now() - heard) / 1000);
            lease.value = left;
            $("lease-left").textContent = left.toFixed(1) + " s";
        }
        requestAnimationFrame(shrink);
    }

    remember();
    draw();
    tell();
    shrink();
    setInterval(ask, every);
    addEventListener("resize", threads);
    document.addEventListener("visibilitychange", ask);
})();
