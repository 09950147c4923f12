blank_issues_enabled: true
contact_links:
  - name: Security vulnerability
    url: https://github.com/weir-lb/weir/blob/main/SECURITY.md#report-a-vulnerability
    about: Report it privately, not in an issue.
  - name: Troubleshooting
    url: https://github.com/weir-lb/weir/blob/main/docs/guides/troubleshooting.md
    about: Causes and fixes, by symptom.
