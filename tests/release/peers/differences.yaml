# The intended differences between Sampan and each peer. Beside its reason, an entry has a pattern for the report of a difference.

# A report has OPA's result, Sampan's result, and the module. Results that differ only in the text of numbers are equal.
opa:
  - reason: A rule has several values in a part that OPA skips. Sampan evaluates that part and fails, which refuses the write.
    differs: '\nSampan has an error: .* has several values'

  - reason: The parser refuses a template with a body that is only a union of sets.
    differs: '\nSampan has a refusal: \S+ try parse as comprehension'

  - reason: A string of Sampan is UTF-8, so an empty text is found between characters, and not between bytes.
    differs: '^OPA has [^\n]*\\x[89a-f].*:= (replace|strings\.replace_n)\('

  - reason: Sampan prints neither a fraction in hexadecimal digits nor an integer as a quoted character.
    differs: '\nSampan has [^\n]*%!(x\(float64|q\(int)='

# `refuses` and `accepts` say what Sampan does. A report has the edit and, on a second line, the message of the server that refuses it.
# Inputs with the mark `can_never_work` are left out of the share of equal verdicts, and counted beside it.
kube-apiserver:
  - reason: Sampan does not support the field or the value, and refuses it instead of ignoring it.
    refuses: 'is not supported|is empty: leave it out|Recycle'

  - reason: No object can have the name or the kind that the reference gives.
    can_never_work: true
    refuses: '(claimName|volumeName|dataSource(Ref)?(\.\w+)?|SecretRef\.name(space)?|scaleTargetRef\.(kind|apiVersion)): '

  - reason: The value is outside of what its field can mean, so it could never work.
    can_never_work: true
    refuses: '(devicePath|medium|[nN]odePort|ports\[\d+\]\.port|localhostProfile|tolerance|revisionHistoryLimit|tls\[\d+\]\.hosts\[\d+\]): '

  - reason: The pods or claims that a controller makes of this template would be invalid.
    can_never_work: true
    refuses: 'StatefulSet .*(hostname|subdomain|volumeClaimTemplates\[\d+\]\.metadata\.(labels|name)): '

  - reason: The limit or quota would have no effect, since nothing counts this resource there.
    can_never_work: true
    refuses: '(LimitRange|ResourceQuota) .*(does not apply to|is not counted|is negative|is not one of Container)'

  - reason: Nodes measure only cpu and memory, and a target has only one of the amounts that its metric can use.
    can_never_work: true
    refuses: 'HorizontalPodAutoscaler .*(is not one of cpu, memory|expected one of them)'

  - reason: A term without requirements matches no node, so no pod could use the volume.
    can_never_work: true
    refuses: 'PersistentVolume .*nodeSelectorTerms\[\d+\]: '

  - reason: The rules of an init container need its own restart policy, as those of other containers do.
    refuses: 'initContainers\[\d+\]\.restartPolicyRules = '

  - reason: Of two variables with one name, an expression could read only one.
    refuses: 'spec\.variables: Duplicate'

  - reason: An object needs a name. Kubernetes makes one up for a LimitRange.
    refuses: 'LimitRange .*name or generateName'

  - reason: Sampan stores no priority, token volume or default tolerations in a pod, so a patch of them is another change here.
    refuses: 'update Pod \w+: spec\.(priority|preemptionPolicy|serviceAccount) '
    accepts: 'update Pod \w+: spec(\.\w+\[\d+\]\.volumeMounts|\.volumes|\.tolerations) '

  - reason: Sampan adds a Job's selector and labels when it creates the pods, and an update keeps the stored selector.
    refuses: 'update Job \w+: spec\.manualSelector'
    accepts: 'update Job \w+: spec\.(selector|template\.metadata)'

  - reason: Sampan takes the cluster IP from either of its two fields, and an update keeps the stored one.
    accepts: 'Service \w+: spec\.clusterIPs '

  - reason: RFC 3339 allows a time with small letters, and Sampan stores it with capitals.
    accepts: 'parsing time "[^"]*\dt\d'

  - reason: An empty reclaim policy gets the default, which the stored class has, too.
    accepts: 'update StorageClass \w+: reclaimPolicy = ""'

  - reason: A connection wakes a workload without pods, so an autoscaler may go down to 0 with any metric.
    accepts: 'HorizontalPodAutoscaler .*to support scaling to zero replicas'

  - reason: A larger storage request in a claim template expands the claims.
    accepts: 'update StatefulSet \w+: spec\.volumeClaimTemplates\[\d+\]\.spec\.resources\.requests'

  - reason: Bytes are a text in base64. Go also reads them from a list of numbers.
    refuses: '\[\] is not a string in base64'

nginx:
  # `answer`: the status or the Service differs. `request` and `response`: a part of what the backend or the client gets differs.
  # A report has the difference, the client's head after `>`, and the backend's head after `<`. In a head, ` | ` ends a line.
  - reason: A backend could resolve a dot segment, and serve another path than the one that was matched.
    answer: '(?i)^Sampan: 400 from the proxy.*\n +> \S+ [^ ?]*(/|%2f|%5c|\\\\)(\.|%2e){1,2}([/;?# ]|%2f|%5c|\\\\)'

  - reason: URLs may not have this character, and the HTTP library refuses it.
    answer: '^Sampan: 400 from the proxy.*\n +> \S+ ([^ ?]*`|\S*\?\S*"|\S*([<>]|\\x[89a-f]))'

  - reason: The HTTP library takes only HTTP/1.0 and HTTP/1.1, and no spare space in the request line.
    answer: '^Sampan: 400 from the proxy.*\n +> \S+ +\S+ ( HTTP/1\.[01]|HTTP/1\.1  \||HTTP/(1\.2|2\.0))'

  - reason: The HTTP library refuses a request header without a colon, with an invalid name, or with a control character.
    answer: '^Sampan: 400 from the proxy.*\n +> [^\n]* \| X-\w+( \||\n|([]["(),/;<=>?@{}]|\\\\|\\x..)a: |: a\\(x[01].|x7f|r)b)'

  - reason: The request names two hosts, or a host with a character that no name has.
    answer: '^Sampan: 400 from the proxy.*\n +> (\S+ http://other\.test|[^\n]* \| Host: [\w.]+\.test([^\w .-]|\\\\)a)'

  - reason: Both refuse the request, with different statuses.
    answer: '^Sampan: (400 from the proxy, nginx: (405.*> CONNECT |501.*Transfer-Encoding: identity)|431 from the proxy, nginx: (400|414) from the proxy)'

  - reason: A request has at most 100 headers.
    answer: '^Sampan: 431 from the proxy.*\n +> [^\n]*X-Many-100:'

  - reason: Sampan limits the whole head of a request, and nginx each line to 8 KiB.
    answer: '^Sampan: (?!400 from the).*nginx: (400|414) from the proxy.*\n +> [^\n]*<200\d\d bytes>'

  - reason: Any token is a method. nginx takes only capitals, `_` and `-`.
    answer: '^Sampan: (?!400 from the).*nginx: 400 from the proxy.*\n +> [A-Z_-]*[^ A-Z_-]'

  - reason: Sampan does not decode the whole path, and leaves `%00` and an incomplete escape to the backend.
    answer: '^Sampan: (?!400 from the).*nginx: 400 from the proxy.*\n +> \S+ [^ ?]*%(00|(?![0-9a-fA-F]{2}))'

  - reason: An empty Host is valid (RFC 9112, 3.2), and names no host.
    answer: '^Sampan: (404|200) from the proxy, nginx: 400 from the proxy.*\n +> [^\n]* \| Host: ( \||\n)'

  - reason: Sampan frames each request anew, so it takes a repeated length, repeated chunking, or chunks beside a length (RFC 9112, 6.3).
    answer: '^Sampan: (?!400 from the).*nginx: 400 from the proxy.*\n +> [^\n]*( \| (Content-Length|Transfer-Encoding): [^\n]*){2}'

  - reason: Sampan leaves a repeated header of credentials or of a condition to the backend.
    answer: '(?i)^Sampan: (?!400 from the).*nginx: 400 from the proxy.*\n +> [^\n]* \| (Authorization|If-Range|If-Modified-Since): [^\n]*\| \1: '

  - reason: The limit on bodies belongs to an Ingress, so a request without a rule gets no 413.
    answer: '^Sampan: (404|200) from the proxy, nginx: 413 from the proxy'

  - reason: A path of the type ImplementationSpecific matches whole segments.
    answer: '(?i)^Sampan: \d+ from web, nginx: \d+ from files.*\n +> \S+ (http://[^/]+)?/+(s|%73)(t|%74)(a|%61)(t|%74)(i|%69)(c|%63)[^/? ]'

  - reason: An encoded slash is a part of its segment (RFC 3986, 2.2).
    answer: '(?i)^Sampan: (\d+ from (web|api)|404 from the proxy), nginx: \d+ from (api|exact|files|web).*\n +> \S+ [^ ?]*%2f'

  - reason: The health check is `/healthz` as written. For nginx it is a prefix of the normalised path.
    answer: '^Sampan: 404 from the proxy, nginx: 200 from the proxy.*\n +> \S+ (http://[^/]+)?/+(healthz[^? ]|(?!healthz)[^ ?]*%|/healthz)'

  - reason: nginx takes only 4 KiB as the head of a response.
    answer: '^Sampan: \d+ from \w+, nginx: 502 from .*\n +< .*<(7000|20000) bytes>'

  - reason: A response header without a colon, with a name outside of ASCII, or with a control character, is invalid.
    answer: '^Sampan: 502 from \w+,.*\n +< .* \| X-\w+( \||$|\\x..a: |: a\\(x[01].|x7f|r)b)'

  - reason: Sampan does not guess where a response with an invalid length, two lengths or an unknown transfer coding ends.
    answer: '^Sampan: 502 from \w+,.*\n +< .* \| (Transfer-Encoding: (identity|gzip)|Content-Length: ([+-]|0x|\d+ .*Content-Length: ))'

  - reason: Sampan frames each response anew, so it takes a repeated length, repeated chunking, or chunks beside a length.
    answer: '^Sampan: \d+ from \w+, nginx: 502 from .*\n +< .*( \| (Content-Length|Transfer-Encoding): .*){2}'
    response: '^header content-length .*\n +< .*Content-Length: (\d+, |00)'

  - reason: An internal redirect would let a backend reach paths past their restrictions.
    answer: '^Sampan: \d+ from \w+,.*\n +< .*X-Accel-Redirect: '
    request: '\n +< .*X-Accel-Redirect: '
    response: '\n +< .*X-Accel-Redirect: '

  - reason: Sampan neither buffers nor caches responses, and passes nginx' headers for that on.
    response: '^header x-accel-(buffering|expires) .*nginx: none'

  - reason: A POST, PUT or PATCH without a body states the length 0 (RFC 9110, 8.6).
    request: '^header content-length of the request: Sampan: \[0\], nginx: none.*\n +> (POST|PUT|PATCH) '

  - reason: A rewritten path keeps the client's escapes. nginx decodes it, and encodes it again.
    request: '(?i)^line of .*\n +> \S+ [^ ?]*[^\w/ ?.~!$&()*+,;=:@-][^\n]*Host: rewrite\.test'

  - reason: A rewrite encodes the characters of a query that URLs may not have.
    request: '(?i)^line of .*\n +> \S+ \S*\?\S*[`\\][^\n]*Host: rewrite\.test'

  - reason: A rewrite keeps an empty query.
    request: '(?i)^(decoded )?line of the request: Sampan: \S+ \S+\? HTTP.*Host: rewrite\.test'

  - reason: A fragment is no part of a request's target, and is dropped.
    request: '^(decoded )?line of .*\n +> \S+ \S*#'

  - reason: The header is only for one hop (RFC 9110, 7.6.1).
    request: '(?i)^header (proxy-connection|proxy-authorization|http2-settings|upgrade|connection|(x-\w+)(?=.*\n +> [^\n]*Connection: \2)) of the request: Sampan: none'
    response: '(?i)^header (proxy-connection|proxy-authenticate|upgrade|(x-\w+)(?=.*\n +< .*Connection: \2)) of the response: Sampan: none'

  - reason: Backends trust this header, so only the proxy sets it.
    request: '^header (forwarded|x-forwarded-(prefix|user)|ssl-client-verify) of the request: Sampan: none'

  - reason: Sampan passes the trailers of a response on, so it tells the backend that the client takes them.
    request: '^header te of the request: Sampan: \[trailers\], nginx: none'

  - reason: A buffered request loses its trailers, and so the header that announces them.
    request: '^header trailer of the request: Sampan: none'

  - reason: HTTP/1.1 has one header for all cookies (RFC 6265, 5.4).
    request: '^header cookie of the request: Sampan: \[\S+(; \S+)+\], nginx: \S+\]\['

  - reason: The HTTP library cannot carry a header with an invalid name.
    response: '^header x-\w+([]["(),/;<=>?@{}]|\\\\)a of the response: Sampan: none'

  - reason: The HTTP library states no length in a response that never has a body.
    response: '^header content-length of the response: Sampan: none.*\n +< \S+ (204|304)'

  - reason: A response without chunks has no trailers to announce.
    response: '^header trailer of the response: Sampan: none.*\n +> (HEAD |\S+ \S+ HTTP/1\.0|.*\n +< \S+ (204|304))'

  - reason: A client need not be asked for an empty body (RFC 9110, 10.1.1).
    response: '^interim of the response: Sampan: none, nginx: 100.*\n +> [^\n]*Content-Length: 0+\s'

  - reason: A backend's own Strict-Transport-Security stays.
    response: '^header strict-transport-security .*\n +< .*Strict-Transport-Security: '

  - reason: Of two headers Content-Type, nginx passes on only the last.
    response: '(?i)^header content-type .*\n +< .*Content-Type: .*Content-Type: '
