current: production
contexts:
  - name: production
    servers: [ssh://deploy@fsn1-app-01.example.com, ssh://deploy@fsn1-app-02.example.com, ssh://deploy@fsn1-app-03.example.com]
