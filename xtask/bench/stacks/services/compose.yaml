# 30 small services, each with a domain of its own. The edit is a new image of the first.
x-service: &service
  image: service:1
  healthcheck:
    test: [CMD, /probe, check, "http://127.0.0.1:8080/health"]
    interval: 30s
    start_period: 1m
    start_interval: 250ms
  deploy:
    endpoint_mode: dnsrr
    update_config: {order: start-first, failure_action: rollback}
    restart_policy: {delay: 0s}

services:
  s1:
    <<: *service
    image: service:${VERSION:-1}
  s2: *service
  s3: *service
  s4: *service
  s5: *service
  s6: *service
  s7: *service
  s8: *service
  s9: *service
  s10: *service
  s11: *service
  s12: *service
  s13: *service
  s14: *service
  s15: *service
  s16: *service
  s17: *service
  s18: *service
  s19: *service
  s20: *service
  s21: *service
  s22: *service
  s23: *service
  s24: *service
  s25: *service
  s26: *service
  s27: *service
  s28: *service
  s29: *service
  s30: *service

x-jaco:
  routes:
    - {domain: s1.test, service: s1, port: 8080, tls: "off"}
    - {domain: s2.test, service: s2, port: 8080, tls: "off"}
    - {domain: s3.test, service: s3, port: 8080, tls: "off"}
    - {domain: s4.test, service: s4, port: 8080, tls: "off"}
    - {domain: s5.test, service: s5, port: 8080, tls: "off"}
    - {domain: s6.test, service: s6, port: 8080, tls: "off"}
    - {domain: s7.test, service: s7, port: 8080, tls: "off"}
    - {domain: s8.test, service: s8, port: 8080, tls: "off"}
    - {domain: s9.test, service: s9, port: 8080, tls: "off"}
    - {domain: s10.test, service: s10, port: 8080, tls: "off"}
    - {domain: s11.test, service: s11, port: 8080, tls: "off"}
    - {domain: s12.test, service: s12, port: 8080, tls: "off"}
    - {domain: s13.test, service: s13, port: 8080, tls: "off"}
    - {domain: s14.test, service: s14, port: 8080, tls: "off"}
    - {domain: s15.test, service: s15, port: 8080, tls: "off"}
    - {domain: s16.test, service: s16, port: 8080, tls: "off"}
    - {domain: s17.test, service: s17, port: 8080, tls: "off"}
    - {domain: s18.test, service: s18, port: 8080, tls: "off"}
    - {domain: s19.test, service: s19, port: 8080, tls: "off"}
    - {domain: s20.test, service: s20, port: 8080, tls: "off"}
    - {domain: s21.test, service: s21, port: 8080, tls: "off"}
    - {domain: s22.test, service: s22, port: 8080, tls: "off"}
    - {domain: s23.test, service: s23, port: 8080, tls: "off"}
    - {domain: s24.test, service: s24, port: 8080, tls: "off"}
    - {domain: s25.test, service: s25, port: 8080, tls: "off"}
    - {domain: s26.test, service: s26, port: 8080, tls: "off"}
    - {domain: s27.test, service: s27, port: 8080, tls: "off"}
    - {domain: s28.test, service: s28, port: 8080, tls: "off"}
    - {domain: s29.test, service: s29, port: 8080, tls: "off"}
    - {domain: s30.test, service: s30, port: 8080, tls: "off"}
