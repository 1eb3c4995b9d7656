-- wrk -s requests.lua URL -- METHOD PATH BODY CONTENT_TYPE TOKEN LIMIT ACCEPT WARM_UP_SECONDS ACCEPT_ENCODING
-- "@" in PATH and BODY is a number from 1 to LIMIT, "#" in BODY that of the request.
-- "$" in BODY is the resourceVersion of the object's last response; a GET fetches the first one.
-- A BODY of "<FILE" sends that file. "~~~" and "######" are the same numbers with a fixed width, for
-- protobuf. A load that deletes single objects stops after LIMIT requests.
local ffi = require("ffi")
ffi.cdef("typedef struct { long s, ns; } moment; int clock_gettime(int, moment *);")
local MONOTONIC, moment = 1, ffi.new("moment")
local CONNECT_S = 0.8 -- No requests are sent in this first part of the warm-up.

local function now_s()
  ffi.C.clock_gettime(MONOTONIC, moment)
  return tonumber(moment.s) + tonumber(moment.ns) / 1e9
end

function setup(thread)
  worker = thread
end

function init(args)
  method, path, body, limit = args[1], args[2], args[3], tonumber(args[6])
  headers = { ["Content-Type"] = args[4], ["Authorization"] = "Bearer " .. args[5], ["Accept"] = args[7] }
  headers["Accept-Encoding"] = args[9]
  if body:find("$", 1, true) then
    versions = {}
    response = function(_, _, text)
      versions[text:match('"name":"%a+%-(%d+)"') or ""] = text:match('"resourceVersion":"(%d+)"')
    end
  end
  binary = body:sub(1, 1) == "<" and io.open(body:sub(2), "rb"):read("*a")
  sent = -1 -- wrk discards the result of its first call of request().
  warm_s, timed = now_s() + tonumber(args[8]), 0
  connected_s = math.min(warm_s, now_s() + CONNECT_S)
end

-- A busy server would postpone some TLS handshakes into the measured time.
function delay()
  return math.max(0, (connected_s - now_s()) * 1000)
end

function request()
  local number = tostring(sent % limit + 1)
  sent = sent + 1
  if method == "DELETE" and sent == limit and path:find("@") then
    stopped_s = now_s()
    wrk.thread:stop()
  end
  local target = path:gsub("@", number)
  local text = binary or body:gsub("@", number):gsub("######", ("%06d"):format(sent)):gsub("#", sent)
  if path:find("~~~") then
    local padded = ("%03d"):format(number)
    target, text = path:gsub("~~~", padded), text:gsub("~~~", padded):gsub("######", ("%06d"):format(sent))
  end
  if versions then
    if not versions[number] then return wrk.format("GET", target, headers) end
    text, versions[number] = text:gsub("%$", versions[number]), nil
  end
  if now_s() >= warm_s then timed = timed + 1 end -- Each response is followed by one request.
  return wrk.format(method, target, headers, text)
end

function done(summary, latency, requests)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.timeout + errors.status
  local timed_s = (worker:get("stopped_s") or now_s()) - worker:get("warm_s")
  io.write(string.format('{"answered": %d, "timed": %d, "timed_s": %f, "failed": %d, "p50_us": %d, "p99_us": %d}\n',
    summary.requests, worker:get("timed"), timed_s, failed, latency:percentile(50), latency:percentile(99)))
end
