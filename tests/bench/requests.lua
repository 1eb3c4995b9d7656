-- wrk -s requests.lua URL -- METHOD PATH BODY CONTENT_TYPE TOKEN LIMIT ACCEPT
-- "@" in PATH and BODY is a number from 1 to LIMIT, "#" in BODY that of the request.
-- A BODY of "<FILE" sends that file unchanged.
function init(args)
  method, path, body, limit = args[1], args[2], args[3], tonumber(args[6])
  headers = { ["Content-Type"] = args[4], ["Authorization"] = "Bearer " .. args[5], ["Accept"] = args[7] }
  binary = body:sub(1, 1) == "<" and io.open(body:sub(2), "rb"):read("*a")
  sent = -1 -- wrk discards the result of its first call of request().
end

function request()
  local number = tostring(sent % limit + 1)
  sent = sent + 1
  return wrk.format(method, (path:gsub("@", number)), headers, binary or (body:gsub("@", number):gsub("#", sent)))
end

function done(summary, latency, requests)
  local errors = summary.errors
  local failed = errors.connect + errors.read + errors.write + errors.timeout + errors.status
  io.write(string.format('{"answered": %d, "time_us": %d, "failed": %d, "p50_us": %d, "p99_us": %d}\n',
    summary.requests, summary.duration, failed, latency:percentile(50), latency:percentile(99)))
end
