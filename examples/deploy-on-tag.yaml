# Copy this file to .gitea/workflows/ in the application's repository. See docs/advanced/ci.md.
# It only starts the deploy. The result is under Actions in the infrastructure repository.
name: deploy on tag
on:
  push:
    tags: ["v*"]

jobs:
  start-the-deploy:
    runs-on: ubuntu-latest
    env:
      INFRASTRUCTURE: admin/honeydue-infra # OWNER/REPOSITORY
      SERVICE: "" # Set this if the repository is a service's build.path.
      TOKEN: ${{ secrets.DEPLOY_TOKEN }}
    steps:
      - run: |
          curl --silent --show-error --fail-with-body \
            --header "Authorization: token $TOKEN" --header "Content-Type: application/json" \
            "$GITHUB_SERVER_URL/api/v1/repos/$INFRASTRUCTURE/actions/workflows/deploy.yaml/dispatches" \
            --data @- <<EOF
          {"ref": "main", "inputs": {"commit": "$GITHUB_SHA", "service": "$SERVICE", "allow_danger": "false", "no_scan": "false", "break_lock": "false"}}
          EOF
          echo "The deploy has been requested: $GITHUB_SERVER_URL/$INFRASTRUCTURE/actions"
