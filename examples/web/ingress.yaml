# Every node serves this on its port 80. A rule without a host is for all hosts.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: site
spec:
  rules:
    - http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: site, port: {number: 80}}
          - path: /api
            pathType: Prefix
            backend:
              service: {name: api, port: {number: 80}}
