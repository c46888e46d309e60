from alembic import op

revision = "1"
down_revision = None


def upgrade():
    op.execute("CREATE TABLE notes (body text NOT NULL, written date DEFAULT current_date)")
